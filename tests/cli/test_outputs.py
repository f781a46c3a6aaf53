"""Every command answers alike in every output format, whatever the answer is."""

import json
import re
from pathlib import Path
from random import Random

import click
import pytest
import yaml

from memqos_cli.main import COMMANDS, cli
from tests.cli.test_inputs import INPUTS, OOM_CONFIG, PODS, REPORTS, ROOT
from tests.support.cgroups import captured, write_tree
from tests.support.program import memqos


ROUNDS = 5
NODE = ROOT / "examples/kep-6232"
IOMEM = (NODE / "proc/iomem").read_text(encoding="utf-8")
FILES = {
    "state": (NODE / "var/lib/kubelet/memory_manager_state").read_text(encoding="utf-8"),
    "config": (NODE / "var/lib/kubelet/config.yaml").read_text(encoding="utf-8"),
    "machine": INPUTS["cAdvisor's MachineInfo"],
    "iomem": IOMEM,
    "pods": json.dumps(PODS, indent=1),
    "oom": json.dumps(OOM_CONFIG, indent=1),
    "recording": INPUTS["recording of watch-oom"],
    "log": (REPORTS / "oom/dmesg-pod-limit").read_text(encoding="utf-8"),
}
START = "{state} --machine-info {machine} --iomem {iomem} --kubelet-config {config}"
PLAN = "-f {pods} --kubelet-config {config} --capacity memory=16Gi"
#: what each command is given; files and trees in braces are damaged copies
ARGUMENTS = {
    "validate-checkpoint": START,
    "derive-tolerance": "--iomem {iomem}",
    "rebaseline-checkpoint": START,
    "forecast-reboot": "--root {node}",
    "reserve-memory": "--machine-info {machine} --kubelet-config {config}",
    "snapshot": "{new} --root {node}",
    "report-drift": "{node} --jobs 1",
    "plan-cgroups": PLAN,
    "compare-policies": PLAN,
    "audit-cgroups": "--cgroup-root {tree} -f {pods} --kubelet-config {config}",
    "effective-protection": "--cgroup-root {tree}",
    "measure-events": "--before {tree} --after {tree}",
    "check-oom-config": "{oom}",
    "list-killable": "-f {pods} --config {oom}",
    "select-victim": "--cgroup-root {tree} --config {oom}",
    "replay-oom": "{recording} --config {oom}",
    "explain-oom": "{log}",
}
WORDS = ("", "0", "1", "x", "null", "true", "{}", "[]", "5%", "-1", "99999999999999999999", "max")


def outputs(name: str) -> tuple[str, ...]:
    """Return the output formats of a command, none where it has no choice."""
    command = cli.get_command(click.Context(cli), name)
    assert command is not None
    kinds = [param.type for param in command.params if param.name == "output"]
    return tuple(
        choice for kind in kinds if isinstance(kind, click.Choice) for choice in kind.choices
    )


def damage(text: str, chance: Random) -> str:
    """Put other words in some places."""
    parts = re.split(r"(\w+)", text)
    for _ in range(chance.choice((0, 1, 1, 2, 5))):
        parts[chance.randrange(len(parts))] = chance.choice(WORDS)
    return "".join(parts)


def write_inputs(folder: Path, chance: Random) -> dict[str, Path]:
    """Write damaged copies of all files and trees."""
    for name, text in FILES.items():
        (folder / name).write_text(damage(text, chance), encoding="utf-8")
    node: dict[str, dict[str, str]] = {}
    for file in filter(Path.is_file, sorted(NODE.rglob("*"))):
        place = node.setdefault(str(file.parent.relative_to(NODE)), {})
        place[file.name] = file.read_text(encoding="utf-8")
    for name, tree in (("node", node), ("tree", captured("idle-systemd", "t0"))):
        hit = chance.choice(sorted(tree))
        damaged = {file: damage(text, chance) for file, text in tree[hit].items()}
        write_tree(folder / name, {**tree, hit: damaged})
    return {name: folder / name for name in (*FILES, "node", "tree")}


def test_a_checkpoint_without_a_checksum(tmp_path: Path) -> None:
    """What is known of a broken checkpoint is said, and no more."""
    (tmp_path / "machine").write_text(FILES["machine"])
    state = rb'{"data":"{\"policyName\":"}'
    words = ("validate-checkpoint", "-", "--machine-info", tmp_path / "machine", "-o")
    answers = {output: memqos(*words, output, stdin=state) for output in outputs(words[0])}

    assert {answer.code for answer in answers.values()} == {1}
    assert "standard input: format v3\n" in answers["text"].out


def test_every_command_is_asked() -> None:
    """Each command that has a choice of outputs stands in the table."""
    assert set(ARGUMENTS) == {name for name in COMMANDS if outputs(name)}


@pytest.mark.parametrize("name", ARGUMENTS)
def test_outputs_agree(name: str, tmp_path: Path) -> None:
    """Status and document are the same in every format, and no input is an internal error."""
    for number in range(ROUNDS):
        folder = tmp_path / str(number)
        folder.mkdir()
        places = write_inputs(folder, Random(f"{name} {number}"))
        answers = {}
        for output in outputs(name):
            places["new"] = folder / f"new-{output}"
            words = [word.format(**places) for word in ARGUMENTS[name].split()]
            answer = memqos(name, *words, "-o", output)
            assert "internal error" not in answer.err, (words, answer.err)
            answers[output] = answer
        assert len({answer.code for answer in answers.values()}) == 1, (folder, answers)
        if "yaml" in answers and answers["json"].out:
            as_yaml = answers["yaml"].out.replace("new-yaml", "new-json")
            assert yaml.safe_load(as_yaml) == answers["json"].json
