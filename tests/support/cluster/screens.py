"""Render the status of a cluster as the plugin does."""

from memqos.memory_qos.cluster_results import ClusterStatus
from memqos_cli.output.memory_qos.cluster import status_hints, status_screen
from memqos_cli.output.model import Output
from memqos_cli.output.report import report_text


def screen_lines(status: ClusterStatus, form: str = "text", *, verbose: bool = False) -> list[str]:
    """Return the lines of the screen in a format such as ``wide``."""
    output = Output(format=form, command="status", verbose=verbose)
    screen = status_screen(status, output)
    return report_text(status.report, output, screen, status_hints(status)).splitlines()
