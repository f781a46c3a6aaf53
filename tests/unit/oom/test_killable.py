"""Tests for determining killable pods from manifests."""

from typing import Any

import pytest

from memqos.manifests.admission.api_server import default_requests
from memqos.manifests.pods.pod import Pod
from memqos.manifests.pods.spec import parse_pod
from memqos.oom.config import parse_oom_config
from memqos.oom.killable import KillablePod, check_killable, find_killable


GIB = 1024**3


def container(name: str = "main", **limits: str) -> dict[str, Any]:
    """Return a container."""
    return {"name": name, "resources": {"limits": limits} if limits else {}}


def pod(name: str, *containers: dict[str, Any], **spec: Any) -> dict[str, Any]:
    """Return a pod manifest."""
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "namespace": "ns"},
        "spec": {"containers": list(containers), **spec},
    }


def parse_manifest(manifest: dict[str, Any]) -> Pod:
    """Parse a pod manifest."""
    pod = parse_pod("Pod", manifest["metadata"], manifest["spec"], manifest.get("status"))
    return default_requests(pod)


def evaluate(*manifests: dict[str, Any], **options: Any) -> list[KillablePod]:
    """Run `find_killable` on pod manifests."""
    config = parse_oom_config(**options)
    return list(find_killable(config, [parse_manifest(manifest) for manifest in manifests]))


def test_init_container_without_a_limit_makes_the_pod_killable() -> None:
    (result,) = evaluate(
        pod("a", container("x", memory="1Gi"), initContainers=[container("setup")])
    )
    assert (result.memory_max, result.eligible) == (None, True)
    assert "setup" in result.reason
    assert result.remedy == "set a memory limit on container setup"


def test_kill_order_follows_the_class_only_when_strict() -> None:
    manifests = (
        pod("bu", container("x", cpu="1")),
        pod("be", container()),
        pod("gu", container(cpu="1", memory="1Gi")),
    )
    assert [item.order for item in evaluate(*manifests)] == [2, 1, None]
    assert [item.order for item in evaluate(*manifests, strict=False)] == [1, 1, None]


@pytest.mark.parametrize(
    ("options", "expected"),
    [({"strict": False}, [None, None]), ({"talos": "1.12.4"}, [None, None]), ({}, [2, 1])],
)
def test_custom_ranking_has_no_order_but_that_of_the_classes(
    options: dict[str, Any], expected: list[int | None]
) -> None:
    """By score, the pod with a limit goes first, so a tie would be wrong."""
    ranking = "double(memory_current.orValue(0u)) + (memory_max.hasValue() ? 1e15 : 0.0)"
    manifests = (pod("app", container(memory="1Gi")), pod("agent", container()))

    results = evaluate(*manifests, ranking=ranking, trigger="true", **options)

    assert [item.eligible for item in results] == [True, True]
    assert [item.order for item in results] == expected


def test_old_talos_kills_a_limited_pod_last_and_the_upgrade_has_a_cooldown() -> None:
    """1.13.4 spares such a pod, but lacks the cooldown that 1.12.10 has. 1.13.7 has both."""
    manifests = (pod("app", container(memory="1Gi")), pod("agent", container()))

    results = evaluate(*manifests, talos="1.12.10", strict=False)

    assert [item.order for item in results] == [2, 1]
    assert all("1.13.7" in str(item.remedy) for item in results)


def test_limit_is_not_advised_if_the_ranking_ignores_it() -> None:
    ranking = "double(memory_current.orValue(0u))"
    (result,) = evaluate(pod("a", container(memory="1Gi")), ranking=ranking)
    assert result.eligible is True
    assert result.remedy is not None
    assert "a limit does not protect it" in result.remedy


def test_missing_limit_is_not_the_reason_if_the_ranking_ignores_limits() -> None:
    manifests = (pod("a", container(memory="1Gi")), pod("b", container()))
    limited, unlimited = evaluate(*manifests, ranking="double(memory_current.orValue(0u))")
    assert (unlimited.reason, unlimited.remedy) == (limited.reason, limited.remedy)


def test_usage_threshold_exempts_pods_with_a_lower_limit() -> None:
    ranking = "memory_current.orValue(0u) > 8u * GiB ? 1.0 : 0.0"
    result = evaluate(pod("a", container()), pod("b", container(memory="1Gi")), ranking=ranking)
    assert [item.eligible for item in result] == [True, False]
    assert result[1].reason == "class Burstable scores 0"


def test_disabled_trigger_makes_no_pod_killable() -> None:
    (result,) = evaluate(pod("be", container()), trigger="false")
    assert (result.eligible, result.reason) == (False, "the trigger never fires")


def test_finished_pods_are_omitted() -> None:
    done = {**pod("a", container()), "status": {"phase": "Succeeded"}}
    assert [item.name for item in evaluate(done, pod("b", container()))] == ["ns/b"]


def test_best_effort_pod_with_container_limits_gets_the_true_reason() -> None:
    """The API server makes such a pod BestEffort: kubernetes/kubernetes#135082."""
    manifest = pod("a", container(memory="1Gi"), resources={})

    (result,) = evaluate({**manifest, "status": {"qosClass": "BestEffort"}})

    assert result.eligible
    assert "spec.resources" in result.reason
    assert result.remedy == "remove spec.resources and recreate the pod"


def test_spared_pod_comes_with_a_note_about_the_kernel() -> None:
    result = check_killable(
        parse_oom_config(), [parse_manifest(pod("a", container(memory="1Gi")))]
    )

    assert any("kernel" in note.message for note in result.report.notes)


def test_talos_that_kills_zero_scores_is_upgraded_before_limits_are_set() -> None:
    (result,) = evaluate(pod("agent", container()), talos="1.13.2")

    assert str(result.remedy).index("upgrade") < str(result.remedy).index("limit")


@pytest.mark.parametrize(("talos", "target"), [("1.12.6", "1.12.11"), ("1.13.2", "1.13.7")])
def test_advised_patch_release_spares_a_pod_with_a_limit(talos: str, target: str) -> None:
    limited = pod("db", container(memory="1Gi"))

    assert target in str(evaluate(limited, talos=talos)[0].remedy)
    assert evaluate(limited, talos=target)[0].eligible is False
