"""memqos and the real Helm agree on which versions are in a range."""

import json
from itertools import product
from random import Random

import pytest

from memqos.repository.downloads.index import ONLY_CHART, index_with
from memqos.repository.downloads.ranges import is_in_range
from tests.support.tools.programs import run_tool


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("renderers")]

VERSIONS = [
    *(".".join(numbers) for numbers in product("012", repeat=3)),
    *("v1.10.0", "1.2.3+a", "1.1.0-rc.2", "1.1.0-rc.10", "1.1.0-beta", "1.1.1-0", "2.0.0-rc.1"),
]
OPERATORS = ("", "=", "!=", "<", "<=", ">", ">= ", "~", "~>", "^")
BOUNDS = ("0", "0.0", "0.0.1", "0.1", "0.1.1", "1", "1.x", "1.1", "1.1.*", "v1.1.1", "2.0.0")
WRITTEN = ("*", "x.x.x", ">=0.0.0-0", "1.1.0-rc.2", "^1.1.0-rc.3", "1.1 - 2", "1.2.3+b", "~1.x.x")


def generated_ranges():
    random = Random(0)

    def comparison():
        return random.choice(OPERATORS) + random.choice(BOUNDS)

    for _ in range(40):
        yield comparison()
    for _ in range(20):
        yield comparison() + random.choice((" ", ", ", " || ")) + comparison()


def test_helm_finds_the_same_versions(tmp_path):
    (tmp_path / "repositories.yaml").write_text("repositories: [{name: source, url: none}]")
    (tmp_path / "source-index.yaml").write_text(index_with(dict.fromkeys(VERSIONS, ONLY_CHART)))
    search = ["search", "repo", "--versions", "--output=json", f"--repository-cache={tmp_path}"]
    search.append(f"--repository-config={tmp_path}/repositories.yaml")

    for wanted in (*WRITTEN, *generated_ranges()):
        found = json.loads(run_tool("helm", *search, f"--version={wanted}").stdout)

        in_range = {version for version in VERSIONS if is_in_range(version, wanted)}
        assert in_range == {item["version"] for item in found}, wanted
