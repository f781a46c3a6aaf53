"""An OOMConfig in a repository is judged for the version of Talos that the settings state."""

import pytest

from memqos import Status
from memqos.adapters import plan_repository
from memqos.errors import InputError
from tests.support.repository.repositories import deployment, plan, write_files


pytestmark = pytest.mark.usefixtures("work_tree")

# Talos 1.15 rejects the loop.
OOM_CONFIG = """\
apiVersion: v1alpha1
kind: OOMConfig
triggerExpression: '[memory_full_avg10].exists(x, x > 40) && time_since_trigger > duration("5s")'
"""


def write_repository(version: str, oom_config: str = OOM_CONFIG) -> None:
    settings = f"talos-version: '{version}'"
    write_files({"web.yaml": deployment(), "oom.yaml": oom_config, ".memqos.yaml": settings})


@pytest.mark.parametrize(("version", "status"), [("1.14.0", Status.OK), ("1.15.0", Status.FAIL)])
def test_library_takes_the_version_from_the_settings(version: str, status: Status) -> None:
    write_repository(version)

    assert plan_repository(".").status is status


def test_variable_overrides_the_file(monkeypatch: pytest.MonkeyPatch) -> None:
    write_repository("1.15.0")
    monkeypatch.setenv("MEMQOS_TALOS_VERSION", "1.14.0")

    result = plan()

    assert (result.code, "MEMQOS_TALOS_VERSION" in result.err) == (0, True)


def test_unsupported_version_is_refused_only_if_there_is_an_oom_config() -> None:
    write_repository("1.11.0")
    with pytest.raises(InputError, match=r"1\.11\.0"):
        plan_repository(".")

    write_repository("1.11.0", oom_config="")
    assert plan_repository(".").status is Status.OK
