"""The memqos CLI. Commands read input through adapters, call the library and print results."""

import gc


# Imports allocate many objects but create no garbage, so frequent collections only slow startup.
gc.set_threshold(100_000, 50, 50)
