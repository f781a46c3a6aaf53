"""Tests for telling a full node from a reached limit, with only the pods' statuses."""

import json
from typing import Any

import pytest

from memqos.triage.postmortem.report import explain_text


LIMIT = {"limits": {"memory": "128Mi"}}
MIDNIGHT = "2026-09-29T00:00:00Z"


def killed(
    name: str, when: str = MIDNIGHT, reason: str = "OOMKilled", **spec: object
) -> dict[str, Any]:
    """Return a pod that exited with code 137. By default, it has no limit."""
    end = {"exitCode": 137, "reason": reason, "finishedAt": when}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"namespace": "shop", "name": name},
        "spec": {"nodeName": "a", "containers": [{"name": "app"}], **spec},
        "status": {"containerStatuses": [{"name": "app", "lastState": {"terminated": end}}]},
    }


@pytest.mark.parametrize(
    ("other", "code"),
    [
        (killed("mailer", "2026-09-28T23:59:54Z"), "process-memory"),
        (killed("mailer", "2026-09-28T23:59:55Z"), "overcommitted"),
        (killed("mailer", "2026-09-29T00:00:05Z"), "overcommitted"),
        (killed("mailer", "2026-09-29T00:00:06Z"), "process-memory"),
        (killed("mailer", ""), "process-memory"),
        (killed("mailer", reason="Error"), "process-memory"),
        (killed("mailer", nodeName="b"), "process-memory"),
        (killed("mailer", resources=LIMIT), "process-memory"),
    ],
)
def test_limit_is_not_raised_if_a_container_without_one_died_at_the_same_time(
    other: dict[str, Any], code: str
) -> None:
    web = killed("web", containers=[{"name": "app", "resources": LIMIT}])

    report = explain_text(
        json.dumps({"apiVersion": "v1", "kind": "List", "items": [web, other]})
    ).report

    (finding,) = (item for item in report.findings if item.pod == "Pod/shop/web")
    assert finding.code == code
    assert ("256Mi" in finding.advice.explanation) is (code == "process-memory")
