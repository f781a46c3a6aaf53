"""Say when an edit of kubelet's flags needs a reload of systemd.

systemd reads an environment file at each start of a service, but keeps the unit and its drop-ins
in memory. After an edit of those, it starts kubelet with the old flags until it is reloaded.
"""

from __future__ import annotations

from memqos.reporting.cautions import CommonCaution


RELOAD = "Then run 'systemctl daemon-reload'."
# Observed with runc 1.1.5 and systemd 252.
RELOAD_CAUTION = CommonCaution(
    "With runc 1.1 and the systemd cgroup driver, a reload of systemd will turn off "
    "memory.oom.group in running containers, so an OOM kill will end only one of their processes. "
    "Restart them to turn it back on."
)


def is_unit_file(file: str) -> bool:
    """Return whether a file is a systemd unit, or a drop-in for one."""
    # The directory alone does not tell, because k3s keeps k3s.service.env next to its unit.
    return "/systemd/system/" in file and file.endswith((".service", ".conf"))
