"""Confirm with Go, Java and Node.js what the support module `runtime_sizes` says about them."""

import re
import subprocess

import pytest

from tests.support.memory_qos.runtime_sizes import (
    GO_ACCEPTED,
    GO_REJECTED,
    JAVA_HEAPS,
    JAVA_REJECTED,
    MIB,
    NODE_DEFAULTS,
    NODE_HEAPS,
    NODE_PERCENTAGES,
    NODE_REJECTED,
    sizes_of,
)
from tests.support.tools.programs import tool


pytestmark = [pytest.mark.tools, pytest.mark.full]

JAVA_VARIABLES = ("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS")
COMMAND_LINE = "command line"
PRINT_NODE_HEAP = "console.log(v8.getHeapStatistics().heap_size_limit)"


def run(program, arguments, env):
    return subprocess.run(
        [tool(program), *arguments],
        check=False,
        capture_output=True,
        text=True,
        timeout=60,
        env=env,
    )


def java_heap(options_by_place):
    """Return the maximum heap in bytes, or None if the JVM does not start."""
    env = dict(options_by_place)
    options = env.pop(COMMAND_LINE, "").split()
    result = run("java", [*options, "-XX:+PrintFlagsFinal", "-version"], env)
    heap = re.search(r" MaxHeapSize += (\d+)", result.stdout)
    return int(heap[1]) if heap and result.returncode == 0 else None


def node_heap(options_by_place):
    """Return the old space plus a constant, in bytes, or None if Node.js does not start."""
    env = dict(options_by_place)
    result = run("node", [*env.pop(COMMAND_LINE, "").split(), "-e", PRINT_NODE_HEAP], env)
    return int(result.stdout) if result.returncode == 0 else None


def go_starts(limit):
    """Run the go command, which is itself a Go program."""
    result = run("go", ["version"], {"GOMEMLIMIT": limit, "GOTOOLCHAIN": "local"})
    assert (result.returncode == 0) != ("malformed GOMEMLIMIT" in result.stderr)
    return result.returncode == 0


@pytest.mark.parametrize(("program", "version"), [("java", r"\w+ 25\b"), ("node", r"v26\.")])
def test_runtime_has_the_version_that_the_documentation_names(program, version):
    assert re.match(version, run(program, ["--version"], {}).stdout)


@pytest.mark.parametrize("place", [COMMAND_LINE, "JAVA_TOOL_OPTIONS"])
@pytest.mark.parametrize(("options", "mebibytes"), JAVA_HEAPS.items())
def test_java_accepts(options, mebibytes, place):
    assert java_heap({place: options}) == mebibytes * MIB


@pytest.mark.parametrize("place", [COMMAND_LINE, "JAVA_TOOL_OPTIONS"])
@pytest.mark.parametrize(("options", "correction"), JAVA_REJECTED.items())
def test_java_rejects_until_corrected(options, correction, place):
    assert java_heap({place: options}) is None
    assert correction is None or java_heap({place: correction})


@pytest.mark.parametrize("variable", JAVA_VARIABLES)
@pytest.mark.parametrize("other", [COMMAND_LINE, *JAVA_VARIABLES])
def test_java_reads_its_options_in_the_order_that_memqos_does(variable, other):
    places = {variable: "-Xmx1g", other: "-Xmx512m"}
    env = {name: value for name, value in places.items() if name != COMMAND_LINE}

    (size,) = sizes_of(env, command=["java", *places.get(COMMAND_LINE, "").split(), "Main"])

    assert java_heap(places) == size.heap_bytes


@pytest.mark.parametrize("place", [COMMAND_LINE, "NODE_OPTIONS"])
@pytest.mark.parametrize(("options", "mebibytes"), NODE_HEAPS.items())
def test_node_accepts(options, mebibytes, place):
    reference = node_heap({place: "--max-old-space-size=100"})

    assert node_heap({place: options}) - reference == (mebibytes - 100) * MIB


@pytest.mark.parametrize("options", NODE_DEFAULTS)
def test_node_starts_without_a_size_for_its_old_space(options):
    assert node_heap({COMMAND_LINE: options})


@pytest.mark.parametrize("place", [COMMAND_LINE, "NODE_OPTIONS"])
@pytest.mark.parametrize(("options", "correction"), NODE_REJECTED.items())
def test_node_rejects_until_corrected(options, correction, place):
    assert node_heap({place: options}) is None
    assert correction is None or node_heap({place: correction})


@pytest.mark.parametrize("place", [COMMAND_LINE, "NODE_OPTIONS"])
@pytest.mark.parametrize("options", NODE_PERCENTAGES)
def test_percentage_of_node_overrides_its_fixed_size(options, place):
    alone = node_heap({place: "--max-old-space-size-percentage=50"})

    assert alone
    assert node_heap({place: options}) == alone


def test_command_line_of_node_overrides_its_variable():
    small = {COMMAND_LINE: "--max-old-space-size=512"}

    assert node_heap(small | {"NODE_OPTIONS": "--max-old-space-size=2048"}) == node_heap(small)


@pytest.mark.parametrize("limit", GO_ACCEPTED)
def test_go_accepts(limit):
    assert go_starts(limit)


@pytest.mark.parametrize(("limit", "correction"), GO_REJECTED.items())
def test_go_rejects_until_corrected(limit, correction):
    assert not go_starts(limit)
    assert correction is None or go_starts(correction)
