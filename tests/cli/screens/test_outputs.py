"""Check that all output formats agree, even on corrupted input."""

import json
import re
from pathlib import Path
from random import Random

import click
import pytest
import yaml

from memqos.reporting.rules.skipped import describe_check
from memqos_cli.main import COMMANDS, cli
from tests.support.commands.program import memqos
from tests.support.inputs.input_formats import INPUTS, OOM_CONFIG, PODS, REPORTS
from tests.support.memory_qos.cgroups import captured, write_tree
from tests.support.paths import ROOT


ROUNDS = 5
NODE = ROOT / "examples/kep-6232"
IOMEM = (NODE / "proc/iomem").read_text(encoding="utf-8")
FILES = {
    "state": (NODE / "var/lib/kubelet/memory_manager_state").read_text(encoding="utf-8"),
    "config": (NODE / "var/lib/kubelet/config.yaml").read_text(encoding="utf-8"),
    "machine": INPUTS["cAdvisor's MachineInfo"],
    "iomem": IOMEM,
    "pods": json.dumps(PODS, indent=1),
    "peaks": INPUTS["Prometheus' response to the query for peaks"],
    "oom": json.dumps(OOM_CONFIG, indent=1),
    "recording": INPUTS["recording of watch-oom"],
    "log": (REPORTS / "oom/dmesg-pod-limit").read_text(encoding="utf-8"),
}
START = "{state} --machine-info {machine} --iomem {iomem} --kubelet-config {config}"
PLAN = "-f {pods} --kubelet-config {config} --capacity memory=16Gi"
#: The arguments for each command. Names in braces refer to corrupted copies of the inputs.
ARGUMENTS = {
    "validate-checkpoint": START,
    "derive-tolerance": "--iomem {iomem}",
    "rebaseline-checkpoint": START,
    "doctor": "--root {node} -f {pods} --kernel-log {log}",
    "reserve-memory": "--machine-info {machine} --kubelet-config {config}",
    "snapshot": "{new} --root {node}",
    "plan-cgroups": PLAN + " --peaks {peaks}",
    "download-charts": "{node} --chart-dir {new}",
    "audit-cgroups": "--cgroup-root {tree} -f {pods} --kubelet-config {config}",
    "measure-events": "--before {tree} --after {tree}",
    "check-oom-config": "{oom}",
    "list-killable": "-f {pods} --config {oom}",
    "select-victim": "--cgroup-root {tree} --config {oom}",
    "replay-oom": "{recording} --config {oom}",
    "explain-oom": "{log}",
}
WORDS = ("", "0", "1", "x", "null", "true", "{}", "[]", "5%", "-1", "99999999999999999999", "max")


def outputs(name: str) -> tuple[str, ...]:
    """Return the choices of a command's -o option, if it has one."""
    command = cli.get_command(click.Context(cli), name)
    assert command is not None
    kinds = [param.type for param in command.params if param.name == "output"]
    return tuple(
        choice for kind in kinds if isinstance(kind, click.Choice) for choice in kind.choices
    )


def damage(text: str, rng: Random) -> str:
    """Replace up to five random tokens."""
    parts = re.split(r"(\w+)", text)
    for _ in range(rng.choice((0, 1, 1, 2, 5))):
        parts[rng.randrange(len(parts))] = rng.choice(WORDS)
    return "".join(parts)


def write_inputs(directory: Path, rng: Random) -> dict[str, Path]:
    """Write damaged copies of all files and trees."""
    for name, text in FILES.items():
        (directory / name).write_text(damage(text, rng), encoding="utf-8")
    node: dict[str, dict[str, str]] = {}
    for file in filter(Path.is_file, sorted(NODE.rglob("*"))):
        files = node.setdefault(str(file.parent.relative_to(NODE)), {})
        files[file.name] = file.read_text(encoding="utf-8")
    for name, tree in (("node", node), ("tree", captured("idle-systemd", "t0"))):
        hit = rng.choice(sorted(tree))
        damaged = {file: damage(text, rng) for file, text in tree[hit].items()}
        write_tree(directory / name, {**tree, hit: damaged})
    return {name: directory / name for name in (*FILES, "node", "tree")}


def test_truncated_checkpoint_exits_1_in_every_format(tmp_path: Path) -> None:
    (tmp_path / "machine").write_text(FILES["machine"])
    state = rb'{"data":"{\"policyName\":"}'
    words = ("validate-checkpoint", "-", "--machine-info", tmp_path / "machine", "-o")
    answers = {output: memqos(*words, output, stdin=state) for output in outputs(words[0])}

    assert {result.code for result in answers.values()} == {1}
    assert re.search(r"\nFormat: +v3\n", answers["wide"].out)


def test_arguments_cover_every_command_with_output_formats() -> None:
    assert set(ARGUMENTS) == {name for name in COMMANDS if outputs(name)}


@pytest.mark.sweep
@pytest.mark.parametrize("name", ARGUMENTS)
def test_exit_code_and_document_match_across_formats(name: str, tmp_path: Path) -> None:
    for number in range(ROUNDS):
        directory = tmp_path / str(number)
        directory.mkdir()
        paths = write_inputs(directory, Random(f"{name} {number}"))
        answers = {}
        for output in outputs(name):
            paths["new"] = directory / f"new-{output}"
            words = [word.format(**paths) for word in ARGUMENTS[name].split()]
            result = memqos(name, *words, "-o", output)
            assert "internal error" not in result.err, (words, result.err)
            answers[output] = result
        assert len({result.code for result in answers.values()}) == 1, (directory, answers)
        if "yaml" in answers and answers["json"].out:
            as_yaml = answers["yaml"].out.replace("new-yaml", "new-json")
            assert yaml.safe_load(as_yaml) == answers["json"].json


WORKER = ROOT / "examples/worker-1"
SNAPSHOTS = (WORKER / "before.tar.gz", WORKER / "after.tar.gz")
PREVIEW = (WORKER / "pods.json", "--root", SNAPSHOTS[1], "--diff", WORKER / "low-factor.yaml")


@pytest.mark.sweep
@pytest.mark.parametrize(
    ("arguments", "option", "code"),
    [
        (("audit-cgroups", SNAPSHOTS[1]), "--textfile", 1),
        (("measure-events", *SNAPSHOTS), "--textfile", 1),
        (("plan-cgroups", *PREVIEW), "--plot", 1),
        (("validate-checkpoint", ROOT / "examples/nodes/drifted"), "--textfile", 1),
        (("replay-oom", ROOT / "examples/recordings/calm.jsonl.gz"), "--plot", 3),
    ],
)
def test_report_is_complete_if_another_file_cannot_be_written(
    arguments: tuple[str | Path, ...], option: str, code: int, tmp_path: Path
) -> None:
    file = tmp_path / "missing" / "out.svg"
    expected = memqos(*arguments, "-o", "json").json

    result = memqos(*arguments, "-o", "json", option, file)

    assert (result.code, result.json["status"]) == (code, "FAIL" if code == 1 else "UNKNOWN")
    assert result.json["findings"] == expected["findings"]
    assert any(note["unchecked"] and str(file) in note["message"] for note in result.json["notes"])


@pytest.mark.parametrize(
    "arguments",
    [
        ("audit-cgroups", "missing"),
        ("validate-checkpoint", "--root", "missing.tar"),
        ("validate-checkpoint", "missing"),
        ("rebaseline-checkpoint", "--root", "missing.tar"),
        ("measure-events", "missing.tar", "missing.tar"),
    ],
)
def test_unusable_input_leaves_no_earlier_verdict_in_the_textfile(
    arguments: tuple[str, ...], tmp_path: Path
) -> None:
    file = tmp_path / "memqos.prom"
    file.write_text("memqos_kubelet_starts 1.0\n")

    assert memqos(*arguments, "--textfile", file).code == 3
    assert file.read_text() == ""


@pytest.mark.parametrize(
    ("name", "kind"), [("select-victim", "VictimSelection"), ("replay-oom", "OOMReplay")]
)
def test_question_about_unusable_input_gets_an_unknown_document(name: str, kind: str) -> None:
    result = memqos(name, "missing.tar", "-o", "json")

    assert (result.code, result.json["kind"], result.json["status"]) == (3, kind, "UNKNOWN")


def test_quiet_metrics_still_name_the_skipped_checks() -> None:
    skipped = memqos("audit-cgroups", SNAPSHOTS[1], "-o", "json").json["skippedChecks"]

    result = memqos("audit-cgroups", SNAPSHOTS[1], "-o", "prometheus", "-q")

    assert skipped
    assert all(describe_check(item["check"]) in result.err for item in skipped)


def test_renderers_do_not_read_the_click_context() -> None:
    for module in (ROOT / "cli/memqos_cli/output").rglob("*.py"):
        assert "get_current_context" not in module.read_text(encoding="utf-8"), module


@pytest.mark.parametrize("name", ["validate-checkpoint", "rebaseline-checkpoint", "audit-cgroups"])
def test_unusable_input_does_not_empty_or_create_another_file(name: str, tmp_path: Path) -> None:
    state = tmp_path / "memory_manager_state"
    state.write_text(FILES["state"])

    for file in (state, tmp_path / "new.prom"):
        assert memqos(name, "--textfile", file, "--root", tmp_path / "missing").code == 3

    assert list(tmp_path.iterdir()) == [state]
    assert state.read_text() == FILES["state"]
