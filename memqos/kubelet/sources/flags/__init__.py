"""Parse kubelet's command line. Start at `conversion`, which turns flags into fields."""
