"""Step 5: say what was not rendered or checked, and what to do. Start with `record`."""
