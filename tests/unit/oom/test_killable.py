"""Which pods can be killed, before anything runs."""

from typing import Any

from memqos.manifests.admission import default_requests
from memqos.manifests.pod import Pod
from memqos.manifests.pod_spec import parse_pod
from memqos.oom.config import parse_config
from memqos.oom.killable import KillablePod, find_killable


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


def read(manifest: dict[str, Any]) -> Pod:
    """Parse a pod manifest."""
    pod = parse_pod("Pod", manifest["metadata"], manifest["spec"], manifest.get("status"))
    return default_requests(pod)


def judge(*manifests: dict[str, Any], **more: Any) -> list[KillablePod]:
    """Judge pods with the defaults."""
    config = parse_config(**more)
    return list(find_killable(config, [read(manifest) for manifest in manifests]))


def test_one_init_container_without_a_limit() -> None:
    """That is enough to lose the pod's limit."""
    (found,) = judge(pod("a", container("x", memory="1Gi"), initContainers=[container("setup")]))
    assert (found.memory_max, found.eligible) == (None, True)
    assert "setup" in found.reason
    assert found.remedy == "set a memory limit on setup"


def test_classes_go_in_order() -> None:
    """Strictly: Besteffort before Burstable. Otherwise all go by score."""
    manifests = (
        pod("bu", container("x", cpu="1")),
        pod("be", container()),
        pod("gu", container(cpu="1", memory="1Gi")),
    )
    assert [item.order for item in judge(*manifests)] == [2, 1, None]
    assert [item.order for item in judge(*manifests, strict=False)] == [1, 1, None]


def test_a_limit_that_does_not_protect() -> None:
    """Where the ranking ignores limits, no limit is advised."""
    ranking = "double(memory_current.orValue(0u))"
    (found,) = judge(pod("a", container(memory="1Gi")), ranking=ranking)
    assert found.eligible is True
    assert found.remedy is not None
    assert "a limit does not protect it" in found.remedy


def test_a_ranking_that_asks_for_much() -> None:
    """A pod without a limit can use as much; one with a limit cannot."""
    ranking = "memory_current.orValue(0u) > 8u * GiB ? 1.0 : 0.0"
    found = judge(pod("a", container()), pod("b", container(memory="1Gi")), ranking=ranking)
    assert [item.eligible for item in found] == [True, False]
    assert found[1].reason == "class Burstable scores 0"


def test_a_handler_that_is_off() -> None:
    """Nobody is killed, whatever the ranking says."""
    (found,) = judge(pod("be", container()), trigger="false")
    assert (found.eligible, found.reason) == (False, "the trigger never fires")


def test_finished_pods_are_left_out() -> None:
    """They have no cgroup."""
    done = {**pod("a", container()), "status": {"phase": "Succeeded"}}
    assert judge(done) == []
