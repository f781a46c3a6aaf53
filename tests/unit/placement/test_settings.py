"""Tests for the place that advice without an edit names."""

import pytest

from memqos.placement.settings import place_mistake
from memqos.placement.site import Site
from memqos.reporting.advice import fix
from memqos.reporting.findings import Finding, Location
from memqos.reporting.rules.kubelet import FLAG_INVALID


@pytest.mark.parametrize(("name", "is_generated"), [("50-rancher", True), ("150-rancher", False)])
def test_invalid_flag_names_rancher_only_in_its_file(name: str, *, is_generated: bool) -> None:
    finding = Finding(
        rule=FLAG_INVALID,
        message="The flag is unknown.",
        advice=fix("Remove the flag."),
        location=Location(f"/etc/rancher/rke2/config.yaml.d/{name}.yaml"),
    )

    assert ("in Rancher" in place_mistake(finding, Site()).explanation) is is_generated
