"""Read kubelet's settings from files, flags and the formats of other tools. Start at `loader`."""
