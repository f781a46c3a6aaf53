"""Write and check an OOMConfig."""

import json

from tests.support.commands.program import CommandResult, memqos


TRIGGER = 'd_qos_memory_full_total[System] > 1e5 && time_since_trigger > duration("5s")'


def config(trigger: str | None = TRIGGER, ranking: str | None = "1.0", **fields: object) -> str:
    """Return an OOMConfig document."""
    fields |= {"triggerExpression": trigger, "cgroupRankingExpression": ranking}
    fields = {name: value for name, value in fields.items() if value is not None}
    return json.dumps({"apiVersion": "v1alpha1", "kind": "OOMConfig", **fields})


def check(text: str, *options: str) -> CommandResult:
    """Run check-oom-config with JSON output."""
    return memqos("check-oom-config", "-", "-o", "json", *options, stdin=text.encode())


def warnings(text: str, *options: str) -> dict[str, str]:
    """Return the warning messages by code."""
    return {item["code"]: item["message"] for item in check(text, *options).json["findings"]}
