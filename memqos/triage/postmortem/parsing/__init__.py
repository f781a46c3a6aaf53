"""Turn logs and API objects into OOM events.

Start with `parser`. It splits a log into messages with `text_log` or `log_records`, and passes
them to `kernel_log` and `userspace_log`. `api_objects` reads Pods and Events instead.
"""
