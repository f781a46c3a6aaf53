"""Tests for the advice about a JVM that only a Pod shows."""

from typing import Any

import pytest

from memqos import Advice, explain_oom, parse_manifests


def advice_for(container: dict[str, Any], started: str = "08:59:30") -> Advice:
    times = {"startedAt": f"2026-10-05T{started}Z", "finishedAt": "2026-10-05T09:00:00Z"}
    end = {"exitCode": 137, "reason": "OOMKilled", **times}
    sized = {"name": "app", "resources": {"limits": {"memory": "2Gi"}}, **container}
    pod = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "web", "namespace": "shop", "uid": "1"},
        "spec": {"nodeName": "a", "containers": [sized]},
        "status": {"containerStatuses": [{"name": "app", "lastState": {"terminated": end}}]},
    }
    (finding,) = explain_oom(None, pod).report.findings
    assert explain_oom(None, parse_manifests(pod)).report.findings[0].advice == finding.advice
    return finding.advice


def variable(name: str, value: str) -> dict[str, Any]:
    return {"env": [{"name": name, "value": value}]}


@pytest.mark.parametrize(
    "container",
    [
        variable("JAVA_TOOL_OPTIONS", "-XX:MaxRAMPercentage=50"),
        variable("ES_JAVA_OPTS", "-Dlevel=info"),
        {"command": ["/usr/bin/java", "-jar", "app.jar"]},
        {"command": ["sh", "-c", "exec java -jar app.jar"]},
        {"args": ["-XX:+AlwaysPreTouch"]},
    ],
    ids=str,
)
def test_jvm_that_died_early_gets_the_jdk_first_and_no_edit(container: dict[str, Any]) -> None:
    advice = advice_for(container)
    assert advice.explanation.index("21.0.10") < advice.explanation.index("4Gi")
    assert [str(step.command) for step in advice.steps] == ["java -XshowSettings:vm -version"]


@pytest.mark.parametrize(
    ("container", "started"),
    [
        (variable("JAVA_TOOL_OPTIONS", "-XX:MaxRAMPercentage=50"), "01:00:00"),
        ({"command": ["java", "-Xmx1g", "-jar", "app.jar"]}, "08:59:30"),
        ({"command": ["java", "-XX:MaxRAM=2g", "-jar", "app.jar"]}, "08:59:30"),
        ({"args": ["scan", "--language=java"]}, "08:59:30"),
        (variable("JAVA_HOME", "/opt/jdk"), "08:59:30"),
    ],
    ids=str,
)
def test_other_kill_keeps_the_edit_of_its_limit(container: dict[str, Any], started: str) -> None:
    advice = advice_for(container, started)
    assert advice.edits
    assert "JDK" not in advice.explanation


def test_update_and_fixed_heap_come_before_a_lower_percentage() -> None:
    text = advice_for(variable("JAVA_OPTS", "-XX:MaxRAMPercentage=95"), "01:00:00").explanation
    assert text.index("-Xmx") < text.index("MaxRAMPercentage")


@pytest.mark.parametrize(
    ("container", "option"),
    [
        (variable("JAVA_TOOL_OPTIONS", "-Dkey=hunter2 -Xmx6g"), "-Xmx6g"),
        (variable("JAVA_OPTS", "-Xmx2g"), "-Xmx2g"),
        ({"command": ["sh", "-c", "exec java -Xmx3g -jar app.jar"]}, "-Xmx3g"),
        ({"args": ["-Xmx3g"]}, "-Xmx3g"),
        (variable("NODE_OPTIONS", "--max-old-space-size=6144"), "--max-old-space-size=6144"),
        ({"command": ["node", "--max-old-space-size=6144", "a.js"]}, "--max-old-space-size=6144"),
    ],
    ids=str,
)
def test_heap_that_reaches_the_limit_is_named_instead_of_a_size(
    container: dict[str, Any], option: str
) -> None:
    advice = advice_for(container)
    assert option in advice.explanation
    assert "4Gi" not in advice.explanation
    assert "hunter2" not in advice.explanation
    assert not advice.edits
