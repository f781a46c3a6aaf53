"""Tests for the tables of kubelet and Talos versions."""

import re
from pathlib import Path

import pytest

from memqos.base.versions import (
    DEFAULT_TALOS,
    NEWEST_KUBELET,
    NEWEST_TALOS,
    OLDEST_TALOS,
    VERIFIED_KUBELETS,
    Feature,
    kubelet_has,
)
from memqos.kubelet._gate_table import KNOWN_GATES
from memqos.oom.config import parse_oom_config
from memqos.oom.config_check import check_oom_config
from tests.support.inputs.releases import NEXT_TALOS
from tests.support.oom.talos_triggers import TRIGGERS_IN_TALOS


PAGE = Path(__file__).parents[3] / "docs" / "versions.md"


def test_every_released_feature_is_introduced_by_a_version() -> None:
    released = set(Feature) - {Feature.DRIFT_TOLERANCE}

    assert all(kubelet_has(NEWEST_KUBELET, feature) for feature in released)


def test_every_verified_version_has_gates_and_documentation() -> None:
    page = PAGE.read_text(encoding="utf-8")

    assert KNOWN_GATES.keys() == VERIFIED_KUBELETS.keys()
    assert all(f"| {release} |" in page for release in VERIFIED_KUBELETS.values())


def test_every_supported_talos_is_documented_with_a_compared_release() -> None:
    # | Talos 1.12 | `talosctl` 1.12.6 | |
    row = r"(?m)^\| Talos 1\.(\d+) \| (?:`talosctl` )?(1\.\1\.\S+) \|"
    release_by_minor = dict(re.findall(row, PAGE.read_text(encoding="utf-8")))

    assert set(map(int, release_by_minor)) == set(range(OLDEST_TALOS, NEWEST_TALOS + 1))
    assert {f"v{release}" for release in release_by_minor.values()} <= TRIGGERS_IN_TALOS.keys()


def test_newer_talos_gets_the_newest_rules_and_a_warning() -> None:
    config = parse_oom_config(talos="v1.20.1")

    assert config.trigger.text == parse_oom_config().trigger.text
    assert "Talos 1.20 is newer than the versions" in config.notes[0].message


@pytest.mark.parametrize(
    ("talos", "interval", "status"),
    [(DEFAULT_TALOS, "1s", "FAIL"), (NEXT_TALOS, "1s", "UNKNOWN"), (NEXT_TALOS, "-1s", "FAIL")],
)
def test_unknown_field_may_exist_only_in_a_newer_talos(
    talos: str, interval: str, status: str
) -> None:
    text = f"{{apiVersion: v1alpha1, kind: OOMConfig, sampleInterval: {interval}, cooldown: 5s}}"

    assert check_oom_config(text, talos=talos).report.status() == status
