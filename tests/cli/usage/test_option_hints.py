"""The CLI names the option that resolves a problem. The library never does."""

import ast
import re
from pathlib import Path

from memqos.kubelet.sources.flags.conversion import FLAGS
from memqos.repository.report.explanations import DOWNLOAD_AGAIN, DOWNLOAD_CHARTS
from tests.support.commands.program import memqos


ROOT = Path(__file__).parents[3]
NODE = ROOT / "examples/kep-6232"


def test_checkpoint_compared_with_this_machine_suggests_root(tmp_path: Path) -> None:
    (tmp_path / "pods").mkdir()
    checkpoint = tmp_path / "memory_manager_state"
    checkpoint.write_text("{")
    result = memqos("validate-checkpoint", checkpoint, "--memory-manager-policy", "None")
    assert "a different node. Use --root or --machine-info" in result.err


def test_machine_info_without_iomem_suggests_iomem_on_stderr_only() -> None:
    machine = b'{"memory_capacity": 4096, "topology": [{"node_id": 0, "memory": 4096}]}'
    checkpoint = NODE / "var/lib/kubelet/memory_manager_state"
    result = memqos(
        "validate-checkpoint", checkpoint, "--machine-info", "-", "-o", "json", stdin=machine
    )
    assert "Pass a copy of /proc/iomem with --iomem." in result.err
    assert "--iomem" not in str(result.json["notes"])


def string_literals(directory: str) -> list[str]:
    """Return the strings in a package's source code, excluding its documentation."""
    paths = [path for path in (ROOT / directory).rglob("*.py") if path.parent.name != "rules"]
    trees = [ast.parse(path.read_bytes()) for path in paths]
    nodes = [node for tree in trees for node in ast.walk(tree)]
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    values = [
        node.value for node in nodes if isinstance(node, ast.Constant) and node not in docstrings
    ]
    return [value for value in values if isinstance(value, str)]


def test_no_library_message_names_a_memqos_option() -> None:
    option = re.compile(r"(?<![\w-])--[a-z][a-z-]+")
    declarations = [part for text in string_literals("cli") for part in text.split("/")]
    # These belong to kubelet, Helm, Kustomize and kubectl.
    shared = (*FLAGS, "config", "debug", "enable-helm", "field-selector", "raw")
    other_programs = {f"--{name}" for name in shared}
    own_options = set(filter(option.fullmatch, declarations)) - other_programs
    assert {"--iomem", "--pod-running-timeout"} <= own_options

    # Other strings are patterns, or single arguments of a command to run.
    messages = [text for text in string_literals("memqos") if " " in text and text[0] != "^"]
    with_options = [text for text in messages if own_options.intersection(option.findall(text))]
    # CONTRIBUTING.md makes exceptions for downloads, and for the refusal to check a node's file.
    assert with_options
    assert set(with_options) <= {
        DOWNLOAD_AGAIN,
        DOWNLOAD_CHARTS,
        *string_literals("memqos/kubelet/sources/node"),
    }
