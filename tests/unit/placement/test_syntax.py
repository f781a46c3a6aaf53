"""Tests for writing an edit in the syntax of its place."""

import pytest

from memqos.base.distributions import TALOS, UPSTREAM, Distribution
from memqos.kubelet.config import KubeletConfig, with_source
from memqos.placement.places import choose_places
from memqos.placement.site import Site
from memqos.placement.syntax import edit_lines


FLAG = "cpu-manager-policy-options"
# talosctl 1.12.6 rejects a list with "cannot unmarshal !!seq into string".
OLDER_TALOS = "# Before Talos 1.13, move these to extraConfig."


@pytest.mark.parametrize(
    ("distribution", "options", "lines"),
    [
        (UPSTREAM, {"a": "1", "b": "0"}, [f"--{FLAG}=a=1", f"--{FLAG}=b=0"]),
        (UPSTREAM, {}, [f"(remove --{FLAG})"]),
        (TALOS, {"a": "1", "b": "0"}, [f'{FLAG}: ["a=1", "b=0"]  {OLDER_TALOS}']),
        (TALOS, {"a": "1"}, [f'{FLAG}: "a=1"']),
        (TALOS, None, [f"(remove {FLAG})"]),
    ],
)
def test_each_cpu_option_gets_its_own_flag(
    distribution: Distribution, options: object, lines: list[str]
) -> None:
    fields = {"cpuManagerPolicyOptions": options}
    config = with_source(KubeletConfig(), flag_fields=frozenset(fields))

    (placed,) = choose_places(fields, Site(config, distribution))

    assert edit_lines(placed.edit) == lines
