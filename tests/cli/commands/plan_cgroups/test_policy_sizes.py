"""A finding quotes the sizes of a LimitRange or a quota as they are written."""

import json
import re

import pytest

from tests.support.commands.program import memqos


def container_limits(**item):
    return "LimitRange", {"limits": [{"type": "Container", **item}]}


@pytest.mark.parametrize("size", ["256M", "0.25Gi", "262144Ki", "0.25G", "256e6"])
@pytest.mark.parametrize(
    ("policy", "side", "own_size"),
    [
        (container_limits(default={"memory": "SIZE"}), "requests", "300M"),
        (container_limits(max={"memory": "SIZE"}), "requests", "300Mi"),
        (container_limits(max={"memory": "SIZE"}), "limits", "300Mi"),
        (container_limits(min={"memory": "SIZE"}), "limits", "200M"),
        (("ResourceQuota", {"hard": {"limits.memory": "SIZE"}}), "limits", "1Gi"),
    ],
)
def test_violation_has_the_size_of_the_policy_and_the_unit_of_the_pod(
    policy, side, own_size, size, tmp_path
):
    container = {"name": "app", "image": "app", "resources": {side: {"memory": own_size}}}
    objects = [
        {"apiVersion": "v1", "kind": kind, "metadata": {"name": "a"}, "spec": spec}
        for kind, spec in (policy, ("Pod", {"containers": [container]}))
    ]
    file = tmp_path / "all.yaml"
    file.write_text("\n---\n".join(map(json.dumps, objects)).replace("SIZE", size))

    result = memqos("plan-cgroups", file, "-o", "json")

    (finding,) = result.json["findings"]
    assert (result.code, finding["code"]) == (1, "invalid-workload")
    assert set(re.findall(r"\((\S+)\)", finding["message"])) == {size, own_size}
