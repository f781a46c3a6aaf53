"""Step 2: choose what to render next. Start with `rounds`.

A *chooser* takes the state and the `History`, and returns a `Round`, or None if it has no work.
"""
