"""Work out how a node starts kubelet, and which settings kubelet gets from that.

Start at `sources` for the result, and at `next_start` for the flags after a restart.
"""
