"""Compare the default trigger of each Talos release with the text in its source code."""

import re

import pytest

from memqos.base.versions import assumed_talos_version, parse_talos_version
from memqos.oom.config import parse_oom_config
from memqos.oom.handler import mglru_warnings
from memqos.oom.talos_versions import _TRIGGERS, talos_rules
from tests.support.oom.talos_triggers import TRIGGERS_IN_TALOS


@pytest.mark.parametrize("tag", TRIGGERS_IN_TALOS)
def test_default_trigger_is_the_one_in_the_release(tag: str) -> None:
    in_memqos = " ".join(talos_rules(tag).default_trigger.split())
    in_talos = " ".join(TRIGGERS_IN_TALOS[tag].split())

    # Talos 1.14 puts its whole trigger in parentheses, which memqos omits.
    assert in_talos in (in_memqos, f"({in_memqos})")


def test_every_trigger_is_compared_with_the_release_that_introduced_it() -> None:
    compared = {parse_talos_version(tag) for tag in TRIGGERS_IN_TALOS}

    assert _TRIGGERS.keys() <= compared


@pytest.mark.parametrize("release", [release for release in _TRIGGERS if release[2]])
def test_patch_release_is_named_as_an_assumption_if_it_changed_the_trigger(
    release: tuple[int, int, int],
) -> None:
    assumed = assumed_talos_version(f"1.{release[1]}")

    assert assumed is not None
    assert parse_talos_version(assumed) >= release


@pytest.mark.parametrize("tag", TRIGGERS_IN_TALOS)
def test_mglru_warns_only_if_the_default_trigger_ignores_the_root_cgroup(tag: str) -> None:
    watches_root = re.search(r"\bmemory_full_avg10", TRIGGERS_IN_TALOS[tag])

    warnings = list(mglru_warnings(parse_oom_config(talos=tag), "0x0007\n"))

    assert len(warnings) == (0 if watches_root else 1)
