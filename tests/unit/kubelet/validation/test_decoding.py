"""Tests for the findings about flags that kubelet rejects."""

import pytest

from memqos.kubelet.faults import FlagFault, FlagProblem
from memqos.kubelet.validation.decoding import decode_errors
from memqos.reporting.findings import Location
from tests.support.kubelet.rejections import config_of


UNIT = "/etc/systemd/system/kubelet.service"


@pytest.mark.parametrize(("minor_version", "codes"), [(26, []), (27, ["flag-invalid"])])
def test_flag_is_rejected_from_the_version_that_removed_it(
    minor_version: int, codes: list[str]
) -> None:
    config = config_of(
        {}, flag_faults=(FlagFault(problem=FlagProblem.REMOVED, flag="container-runtime"),)
    )

    assert [item.code for item in decode_errors(config, minor_version).findings] == codes


@pytest.mark.parametrize(
    ("fault", "setting", "location", "needs_reload"),
    [
        (FlagFault(problem=FlagProblem.REMOVED, flag="container-runtime"), None, None, False),
        (
            FlagFault(
                problem=FlagProblem.VALUE,
                flag="kube-reserved",
                setting="kubeReserved",
                file=UNIT,
                line=3,
            ),
            "kubeReserved",
            Location(UNIT, 3),
            True,
        ),
    ],
)
def test_rejected_flag_has_a_setting_and_a_location_only_if_they_are_known(
    fault: FlagFault, setting: str | None, location: Location | None, needs_reload: bool
) -> None:
    (error,) = decode_errors(config_of({}, flag_faults=(fault,)), 37).findings

    assert (error.setting, error.location) == (setting, location)
    assert bool(error.advice.side_effects) is needs_reload
