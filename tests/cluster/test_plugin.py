"""kubectl memqos against a real API server."""

from tests.support.control_plane import ControlPlane


def test_empty_namespace_exits_3(control_plane: ControlPlane) -> None:
    """A misspelled namespace does not produce an empty plan."""
    result = control_plane.kubectl("memqos", "plan-cgroups", "-n", "typo", check=False)

    assert result.returncode == 3
    assert "no pods found" in result.stderr
