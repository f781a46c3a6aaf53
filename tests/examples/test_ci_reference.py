"""Check that the examples in docs/ci-reference.md and docs/ci.md have the results they state."""

import json
import re
from unittest.mock import ANY

import pytest

from tests.support.commands.program import memqos
from tests.support.docs.snippets import snippet
from tests.support.repository.gitops import chart_at, helm_release, limit, to_yaml
from tests.support.repository.repositories import write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

EXAMPLES = {
    "mistakes": snippet("docs/ci-reference.md", "-Xmx1g"),
    "custom-resource": snippet("docs/ci-reference.md", "postgresql.cnpg.io"),
    "limit-range": snippet("docs/ci-reference.md", "kind: LimitRange"),
    "quota": snippet("docs/ci-reference.md", "kind: ResourceQuota"),
    "template": snippet("docs/ci-reference.md", "web.yaml.j2"),
    "flux": snippet("docs/ci-reference.md", "postBuild"),
    "remote-base": snippet("docs/ci-reference.md", "install.yaml"),
}
#: In the order in which they decide the result.
EXIT_CODES = {"FAIL": 1, "UNKNOWN": 3, "WARNING": 0}


def files_of(example: str) -> dict[str, str]:
    """Split an example at the comments that name a file, such as "# apps/web.yaml"."""
    _, *parts = re.split(r"^# (\S+)\n", example, flags=re.MULTILINE)
    return dict(zip(parts[::2], parts[1::2], strict=True))


def result_of(finding: dict) -> str:
    if finding["severity"] == "error":
        return "FAIL"
    return "UNKNOWN" if finding.get("leavesOpen") else "WARNING"


@pytest.mark.parametrize("name", EXAMPLES)
def test_example_has_exactly_the_findings_in_its_comments(name: str) -> None:
    files = files_of(EXAMPLES[name])
    write_files(files)
    stated = [
        (file, number, *comment.groups())
        for file, text in files.items()
        for number, line in enumerate(text.splitlines(), start=1)
        if (comment := re.search(r"# ([A-Z]+): ([a-z-]+)$", line))
    ]
    worst = next(label for label in EXIT_CODES if f"# {label}:" in EXAMPLES[name])

    result = memqos("plan-cgroups", ".", "-o", "json")

    found = [  # A finding about a whole file has no line.
        (
            item["location"]["file"],
            item["location"]["line"] or ANY,
            result_of(item),
            item["code"],
        )
        for item in json.loads(result.out)["findings"]
    ]
    assert found == stated
    assert result.code == EXIT_CODES[worst]


@pytest.mark.parametrize("is_rendered", [True, False])
def test_ignore_rule_of_the_guide_accepts_a_finding_of_a_release(is_rendered: bool) -> None:
    write_files({"web.yaml": to_yaml(helm_release(values=limit("2Mi")))})
    rule = snippet("docs/ci.md", "limit-too-small")
    if is_rendered:
        write_files(chart_at("charts/shop"))
    else:
        rule = rule.replace("Deployment/shop/web  # Or: ", "")
    assert memqos("plan-cgroups", ".", "--fail-on", "warning").code == 1

    write_files({".memqos.yaml": rule})

    assert memqos("plan-cgroups", ".", "--fail-on", "warning").code == 0
