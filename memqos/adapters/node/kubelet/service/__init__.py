"""Read kubelet's process, and the systemd service that starts it.

Start at `discovery`, which finds the service. `installation` then reads its command.
"""
