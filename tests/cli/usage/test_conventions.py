"""Tests for help, typo hints and the options that all commands share."""

import inspect
import os
import re
from pathlib import Path

import click
import pytest

from memqos_cli.main import COMMANDS, cli
from tests.support.commands.program import memqos, run_program


ROOT = Path(__file__).parents[3]
DRIFTED = ROOT / "examples" / "kep-6232"
OPTIONS = {
    name: [param for param in command.params if isinstance(param, click.Option)]
    for name in COMMANDS
    if (command := cli.get_command(click.Context(cli), name)) is not None
}


@pytest.mark.parametrize(
    ("arguments", "near"),
    [
        (["plan-cgroup"], "unknown command 'plan-cgroup'; did you mean plan-cgroups?"),
        (["audit"], "did you mean audit-cgroups?"),
        (["help", "oom"], "did you mean explain-oom, replay-oom or check-oom-config?"),
        (["explain", "exceeds-bound"], "did you mean drift-exceeds-bound?"),
        (["plan-cgroups", "-f", "x", "-o", "jsn"], "did you mean json?"),
        (
            ["plan-cgroups", "-f", "x", "--fail-on", "min-equal-max"],
            "did you mean min-equals-max?",
        ),
        (["plan-cgroups", "--kubelet-confg", "x"], "did you mean --kubelet-config?"),
        (["plan-cgroups", "--config", "x"], "did you mean --kubelet-config?"),
        (["rebaseline-checkpoint", "--wirte"], "did you mean --write?"),
        (["plan-cgroups", "--no-ignore"], "did you mean --no-ignores?"),
        (["plan-cgroups", "--noed", "x"], "did you mean --node?"),
        (["--verbose", "doctor"], "put it after the command"),
        (
            ["rebaseline-checkpoint", "--print-unit", "--drift-tolerance", "0"],
            "0 is not auto, off or a positive quantity",
        ),
        (
            ["rebaseline-checkpoint", "--print-unit", "--drift-tolerance", "40MB"],
            "did you mean 40Mi or 40M?",
        ),
        (
            ["rebaseline-checkpoint", "--print-unit", "--drift-tolerance", "atuo"],
            "did you mean auto?",
        ),
        (["schema", "CgroupPlans"], "did you mean CgroupPlan?"),
        (["schema", "xyz"], "is not one of Baseline, CgroupAudit,"),
    ],
)
def test_typo_exits_2_and_suggests_the_closest_match(arguments: list[str], near: str) -> None:
    result = memqos(*arguments)

    assert (result.code, result.out, result.err.count("\n")) == (2, "", 1)
    assert near in result.err


@pytest.mark.parametrize(
    ("command", "named"),
    [
        ("doctor --node worker-7", ["doctor"]),
        ("plan-cgroups -n shop", ["plan-cgroups"]),
        ("validate-checkpoint --write", ["rebaseline-checkpoint"]),
        ("audit-cgroups --plot usage.svg", ["plan-cgroups", "replay-oom"]),
        ("plan-cgroups --set a=b", []),
        ("watch-oom --before-kill hook", []),
        ("watch-oom --no-kill", []),
        ("watch-oom --nokill", []),
        ("rebaseline-checkpoint --no-write", []),
        ("plan-cgroups --ignore min-equals-max", []),
        ("plan-cgroups --no-baseline", []),
    ],
)
def test_option_that_is_no_typo_gets_only_the_commands_that_have_it(
    command: str, named: list[str]
) -> None:
    result = memqos(*command.split())

    message = result.err.partition(": ")[2].partition(" (see ")[0]
    assert result.code == 2
    assert re.findall(r"(?<![-\w])-[-\w]+", message) == [command.split()[1]]
    assert [word for word in re.findall(r"[-\w]+", message) if word in COMMANDS] == named


@pytest.mark.parametrize(
    ("command", "code", "instead"),
    [
        ("doctor worker-7", 3, "kubectl memqos doctor --node NAME"),
        ("doctor node worker-7", 2, "kubectl memqos doctor --node NAME"),
        ("explain-oom pod/web", 3, "| memqos explain-oom -"),
        ("explain-oom pod web", 2, "| memqos explain-oom -"),
        ("explain-oom /proc/sys", 3, "| memqos explain-oom -"),
        ("validate-checkpoint worker-7", 3, "the name of a node"),
    ],
)
def test_argument_that_is_no_file_gets_what_the_command_takes(
    command: str, code: int, instead: str
) -> None:
    result = memqos(*command.split())

    assert (result.code, result.out) == (code, "")
    assert instead in " ".join(result.err.split())


def test_missing_command_prints_help_and_exits_2() -> None:
    result = memqos()

    assert (result.code, result.out) == (2, "")
    assert result.err == memqos("--help").out


def test_main_help_starts_with_the_three_designs_and_their_main_commands() -> None:
    text = memqos("--help").out

    assert re.findall(r"^(\w.*):\n  (\S+)", text, re.MULTILINE)[:4] == [
        ("Memory Manager (KEP-6232)", "validate-checkpoint"),
        ("Memory QoS (KEP-2570)", "plan-cgroups"),
        ("Talos OOM handler", "replay-oom"),
        ("Troubleshooting", "doctor"),
    ]
    assert re.findall(r"memqos ([a-z-]+)", text)[:2] == ["validate-checkpoint", "plan-cgroups"]
    assert max(map(len, text.splitlines())) <= 80


def test_help_shows_how_to_check_a_repository() -> None:
    description = " ".join(memqos("plan-cgroups", "--help").out.split())

    assert "memqos plan-cgroups . " in memqos("--help").out
    assert all(words in description for words in ("Flux", "Argo CD", "It is 3 if"))


def test_help_groups_related_options() -> None:
    sections = memqos("plan-cgroups", "--help").out.split("\n\n")

    (findings,) = [section for section in sections if section.startswith("Finding options:")]
    assert {"--fail-on", "--baseline"} <= set(findings.split())


@pytest.mark.parametrize("name", OPTIONS)
def test_help_lists_every_option_within_80_columns(name: str) -> None:
    text = memqos(name, "--help").out

    assert {opt for param in OPTIONS[name] for opt in param.opts} <= set(re.split(r"[\s,]", text))
    assert "\nGeneral options:\n" in text
    assert [line for line in text.splitlines() if len(line) > 80 and "memqos " not in line] == []


@pytest.mark.parametrize("arguments", ["help plan-cgroups", "plan-cgroups --help"])
def test_help_works_with_an_invalid_settings_file(
    arguments: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / ".memqos.yaml").write_text("typo: 1")
    monkeypatch.chdir(tmp_path)

    assert memqos(*arguments.split()).code == 0


@pytest.mark.parametrize(
    "name",
    [
        name
        for name, options in OPTIONS.items()
        if any("prometheus" in getattr(param.type, "choices", ()) for param in options)
    ],
)
def test_command_with_prometheus_output_accepts_textfile(name: str) -> None:
    assert "--textfile" in {opt for param in OPTIONS[name] for opt in param.opts}


def test_quiet_hides_notes_but_not_results_or_errors() -> None:
    command = ("plan-cgroups", "examples/ci/pods.yaml", "--kubelet-version", "1.99")
    default_result, quiet = memqos(*command), memqos(*command, "-q")

    assert default_result.err != ""
    assert (quiet.err, quiet.out, quiet.code) == ("", default_result.out, default_result.code)
    assert memqos("plan-cgroups", "-f", "missing.yaml", "-q").err != ""


def test_double_verbose_lists_opened_files() -> None:
    result = run_program("validate-checkpoint", "-vv", "--root", DRIFTED)

    assert f"memqos: opening {DRIFTED}/proc/iomem\n" in result.stderr
    assert ".pyc" not in result.stderr


def test_textfile_matches_prometheus_output(tmp_path: Path) -> None:
    group = tmp_path / "cgroup" / "kubepods.slice"
    group.mkdir(parents=True)
    (group.parent / "cgroup.controllers").write_text("memory\n")
    for name, text in {"min": "0", "low": "0", "high": "max", "max": "max"}.items():
        (group / f"memory.{name}").write_text(f"{text}\n")
    options = ("audit-cgroups", "--cgroup-root", group.parent, "-o", "prometheus")

    result = memqos(*options, "--textfile", tmp_path / "memqos.prom")

    assert result.out.startswith("# HELP ")
    assert (tmp_path / "memqos.prom").read_text() == result.out


@pytest.mark.parametrize("option", ["-k", "--kustomize"])
def test_kustomize_option_suggests_a_pipe(option: str) -> None:
    result = memqos("plan-cgroups", option, "overlay")

    assert (result.code, result.out) == (2, "")
    assert "use 'kubectl kustomize DIR | memqos plan-cgroups -f -'" in result.err


@pytest.mark.parametrize("name", ["audit-cgroups", "select-victim"])
def test_snapshot_argument_is_the_same_as_root(name: str) -> None:
    snapshot = ROOT / "examples/worker-1/before.tar.gz"

    assert memqos(name, snapshot) == memqos(name, "--root", snapshot)
    assert memqos(name, snapshot, "--root", snapshot).code == 2


@pytest.mark.parametrize(
    "line",
    [
        "audit-cgroups - -f -",
        "derive-tolerance --root - --iomem -",
        "measure-events --before - --after -",
        "plan-cgroups - --baseline -",
        "select-victim - -f -",
        "snapshot - --root - --iomem -",
    ],
)
def test_two_inputs_on_standard_input_are_a_usage_error(line: str) -> None:
    result = memqos(*line.split(), stdin=(ROOT / "examples/worker-1/after.tar.gz").read_bytes())

    assert result.code == 2
    assert "only one input can be '-'" in result.err


def test_later_snapshot_can_come_from_standard_input() -> None:
    after = ROOT / "examples/worker-1/after.tar.gz"
    command = ("measure-events", "--before", after.with_name("before.tar.gz"), "--after")

    assert memqos(*command, "-", stdin=after.read_bytes()) == memqos(*command, after)


@pytest.mark.parametrize(
    "line",
    [
        "replay-oom --diff oom.yaml",
        "serve-metrics --root missing --kubelet-config",
    ],
)
def test_pipe_that_would_be_read_twice_is_a_usage_error(line: str, tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")

    result = memqos(*line.split(), tmp_path / "pipe")

    assert result.code == 2
    assert "cannot be read repeatedly" in result.err


def test_command_for_a_live_node_rejects_an_archive(tmp_path: Path) -> None:
    archive = tmp_path / "node.tar"
    archive.touch()

    for name in (archive, "-"):
        result = memqos("watch-oom", "--root", name)
        assert (result.code, "expected the root of a running node" in result.err) == (2, True)


def test_cli_uses_only_the_public_api_of_click() -> None:
    """Search the source, because click does not warn about everything that version 9 removes."""
    removed = r"make_parser|add_to_parser|OptionParser|protected_args|BaseCommand|MultiCommand"
    internal = r"click\.parser|resolve_envvar_value|\b(click[.\w]*|ctx|context|param|command)\._"
    sources = {path: path.read_text(encoding="utf-8") for path in (ROOT / "cli").rglob("*.py")}

    assert sources
    assert [
        path for path, text in sources.items() if re.search(f"{removed}|{internal}", text)
    ] == []


@pytest.mark.parametrize("name", COMMANDS)
def test_command_names_each_of_its_parameters(name: str) -> None:
    command = cli.get_command(click.Context(cli), name)
    assert command is not None
    assert command.callback is not None

    assert inspect.getfullargspec(inspect.unwrap(command.callback)).varkw is None


@pytest.mark.parametrize("arguments", ["doctor", "doctor --root", "validate-checkpoint --root"])
def test_invalid_option_is_reported_before_an_input_is_opened(
    arguments: str, tmp_path: Path
) -> None:
    damaged = tmp_path / "node.tar"
    damaged.write_bytes(b"\0damaged")

    assert memqos(*arguments.split(), damaged, "-o", "json").json["status"] == "UNKNOWN"
    assert memqos(*arguments.split(), damaged, "--kubelet-version", "bad").code == 2
