"""Check the commands and screens of the README and the guides.

Commands in `console` blocks run here, on a copy of the examples; tests/cluster runs those of the
kubectl plugin. Other blocks run in the suite that has the components they need.
"""

import io
import os
import re
import shlex
import shutil
import subprocess
from contextlib import redirect_stderr, redirect_stdout
from itertools import product
from pathlib import Path

import click
import pytest
from rich.console import Console
from rich.text import Text

from hack import generate_references
from memqos_cli.main import COMMANDS, cli
from memqos_cli.run import run
from tests.support.commands.program import PROGRAM, memqos
from tests.support.docs.examples import DEMO_VERDICTS, EXAMPLES
from tests.support.docs.screens import PAGES, check_screens, code_blocks
from tests.support.docs.snippets import snippet, verdicts
from tests.support.paths import ROOT


#: Options that the pages mention, but that belong to other programs or to the plugin.
OTHER_OPTIONS = {
    *("--root-dir", "--config-dir", "--no-pager", "--no-reload", "--collector", "--version"),
    *("--no-hostname", "--max-old-space-size"),
    *("--as", "--context", "--field-selector", "--image", "--concurrency", "--timeout"),
    *("--container-runtime", "--fail-swap-on", "--pod-infra-container-image"),
    *("--reserved-cpus", "--cpu-manager-policy-options", "--kubelet-extra-args"),
    *("--enforce-node-allocatable", "--kube-reserved-cgroup", "--system-reserved-cgroup"),
    *("--kubelet-cgroups", "--runtime-cgroups", "--kubelet-arg"),
    *("--maxPods", "--containerd"),  # Examples of flags that kubelet rejects.
    "--memory",  # An option of a benchmark.
}
#: Blocks that this module, test_library.py and test_expressions.py find by their language.
TESTED_LANGUAGES = ("console", "python", "cel", "trigger", "ranking")
#: The blocks that no test runs, by page and language, with the reason.
UNTESTED_BLOCKS = {("docs/concepts.md", "text"): "formulas and a diagram, not commands"}
#: Their commands build releases and run benchmarks, which takes too long for a test.
DEVELOPER_PAGES = {"CONTRIBUTING.md", "benchmarks.md", "verification.md"}
#: Values for the placeholders of the commands in prose.
PLACEHOLDERS = {
    ".": str(EXAMPLES / "ci/pods.yaml"),  # The reader's repository, and not the node's files.
    "CAUSE": "bystander",
    "CODE": "min-equals-max",
    "COMMAND": "plan-cgroups",
    "FILE": "kubelet.yaml",
    "REASON": "total-differs",
}
#: The inputs that commands in prose get in place of the reader's node, from examples/worker-1.
PROSE_INPUTS = {
    "audit-cgroups": ["--root=before.tar.gz"],
    "derive-tolerance": ["--root=before.tar.gz"],
    "doctor": ["--root=before.tar.gz"],
    "download-charts": ["pods.json", "--chart-dir=../charts"],
    "explain-oom": ["../quiet.log"],
    "plan-cgroups": ["pods.json"],
    "rebaseline-checkpoint": ["--root=rebooted"],
    "replay-oom": [str(EXAMPLES / "recordings/calm.jsonl.gz")],
    "reserve-memory": ["--root=before.tar.gz"],
    "snapshot": ["--root=before.tar.gz"],
    "validate-checkpoint": ["--root=before.tar.gz"],
}
DAEMONS = ("serve-metrics", "watch-oom")


def page_id(page: Path) -> str:
    return page.relative_to(ROOT).as_posix()


def run_command(command: str) -> str | None:
    """Run a documented command, and return its output as a terminal would show it."""
    program, *arguments = shlex.split(command)
    if command.startswith("kubectl memqos "):
        return None
    if program == "cd":
        os.chdir(arguments[0])
        return ""
    if program != "memqos":
        return subprocess.check_output([program, *arguments], text=True)
    if ">" in arguments:
        result = memqos(*arguments[:-2])
        assert result.code in (0, 1), result.err
        Path(arguments[-1]).write_text(result.out, encoding="utf-8")
        return result.err

    terminal = io.TextIOWrapper(io.BytesIO(), encoding="utf-8", write_through=True)
    with redirect_stdout(terminal), redirect_stderr(terminal):
        exit_code = run(arguments)
    output = terminal.buffer.getvalue().decode()
    assert exit_code in (0, 1), f"{command}\n{output}"
    return output


@pytest.mark.parametrize(
    "page", [page for page in PAGES if code_blocks(page, "console")], ids=page_id
)
def test_screens_match_real_output(
    page: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shutil.copytree(EXAMPLES, tmp_path / "examples")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(os, "geteuid", lambda: 1000)

    check_screens(page, run_command)


@pytest.mark.parametrize(
    ("name", "arguments"),
    [
        ("doctor", "examples/worker-1/after.tar.gz"),
        ("validate-checkpoint", "--root examples/worker-1/rebooted"),
    ],
)
def test_screens_match_in_the_pictures(
    name: str, arguments: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    command = f"memqos {name} {arguments}"
    picture = ROOT / f"docs/static/{name}.svg"
    monkeypatch.chdir(ROOT)
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    monkeypatch.setattr("memqos_cli.output.terminal._is_terminal", lambda _: True)
    monkeypatch.delenv("NO_COLOR", raising=False)
    first_paragraphs = "\n\n".join(str(run_command(command)).split("\n\n")[:2])

    console = Console(record=True, width=80, file=io.StringIO())
    screen = Text.from_ansi(f"$ {command}\n{first_paragraphs}\n…")
    console.print(screen, no_wrap=True, overflow="ellipsis")  # A cgroup path takes three lines.
    svg = console.export_svg(title="", unique_id=name)
    svg = re.sub(r"@font-face {.*?}\s*", "", svg, flags=re.DOTALL)  # Do not load remote fonts.

    if os.environ.get("UPDATE_SCREENS"):
        picture.write_text(svg, encoding="utf-8")
    assert picture.read_text(encoding="utf-8") == svg, "Run `make screens`."


@pytest.mark.parametrize("shown", ["", "OK\n", "FAIL\n", "OK\n…\n", "FAIL\n…\n\nOther\n…\n"])
def test_outdated_screen_fails_the_check(
    shown: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("UPDATE_SCREENS", raising=False)
    page = tmp_path / "page.md"
    page.write_text(f"```console\n$ memqos version\n{shown}```\n", encoding="utf-8")

    with pytest.raises(AssertionError, match="make screens"):
        check_screens(page, lambda _: "FAIL\n\nDetails\n")


def test_every_code_block_of_a_user_page_has_a_test() -> None:
    sources = "".join(path.read_text(encoding="utf-8") for path in ROOT.glob("tests/**/*.py"))
    calls = re.findall(r'snippet\(\s*"(\S+\.md)",\s*"([^"]+)"', sources)
    claimed = {(ROOT / page, snippet(page, text)) for page, text in calls}
    for page, language in [*product(map(page_id, PAGES), TESTED_LANGUAGES), *UNTESTED_BLOCKS]:
        claimed.update((ROOT / page, block) for block in code_blocks(ROOT / page, language))

    user_pages = [page for page in PAGES if page.name not in DEVELOPER_PAGES]
    blocks = {(page, block) for page in user_pages for block in code_blocks(page)}

    assert blocks - claimed == set(), "Use a console block, or test the block with snippet()."


@pytest.mark.parametrize("page", PAGES, ids=page_id)
def test_commands_named_in_prose_exist_with_their_options(page: Path) -> None:
    for command, arguments in re.findall(r"`memqos ([a-z-]+)([^`]*)`", page.read_text("utf-8")):
        usage = memqos(command, "--help")
        assert usage.code == 0, command
        for option in re.findall(r" (--?[a-z-]+)", arguments):
            assert re.search(rf" {option}[ ,\n]", usage.out), f"{command} {option}"


def commands_in_prose() -> list[str]:
    """Return the inline commands of the README and the guides, without the program name."""
    pages = [ROOT / "README.md", *ROOT.glob("docs/*.md"), *ROOT.glob("examples/*.md")]
    # api.md quotes docstrings, which only name commands.
    text = "".join(page.read_text(encoding="utf-8") for page in pages if page.name != "api.md")
    pattern = rf"(?<!`)`(?:(?:sudo )?memqos\s|(?=(?:{'|'.join(COMMANDS)})\s-))([^`]+)`"
    return sorted({" ".join(command.split()) for command in re.findall(pattern, text)})


@pytest.mark.parametrize("command", commands_in_prose())
def test_command_in_prose_runs_on_the_example_node(
    command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(shutil.copytree(EXAMPLES / "worker-1", tmp_path / "worker-1"))
    (tmp_path / "quiet.log").write_text("[    0.000000] Linux version 6.12\n")
    name, *arguments = (PLACEHOLDERS.get(word, word) for word in shlex.split(command))
    inputs = ["--help"] if name in DAEMONS else PROSE_INPUTS.get(name, [])

    result = memqos(name, *inputs, *arguments)

    only_names_an_option = "requires an argument" in result.err
    assert only_names_an_option or (result.code == 0 and result.out), result.err


@pytest.mark.parametrize("page", PAGES, ids=page_id)
def test_make_targets_exist(page: Path) -> None:
    makefile = (ROOT / "Makefile").read_text(encoding="utf-8")

    for target in re.findall(r"(?:^|`)make ([a-z-]+)", page.read_text("utf-8"), re.MULTILINE):
        assert f"\n{target}:" in makefile


def test_options_named_in_prose_exist() -> None:
    context = click.Context(cli, **cli.context_settings)
    options = set(OTHER_OPTIONS)
    for name in cli.list_commands(context):
        command = cli.get_command(context, name)
        assert command is not None
        for parameter in command.get_params(context):
            options.update(parameter.opts, parameter.secondary_opts)

    for page in set(PAGES) - {ROOT / "CHANGELOG.md"}:
        named = re.findall(r"`(?:[a-z]+-[a-z]+ )?(--[a-z][A-Za-z-]+)", page.read_text("utf-8"))
        assert set(named) <= options, page.name


@pytest.mark.parametrize("page", PAGES, ids=page_id)
def test_console_blocks_start_with_a_prompt(page: Path) -> None:
    # check_screens would not see an indented block, or a command without its prompt.
    assert [block for block in code_blocks(page, "console") if not block.startswith("$ ")] == []


@pytest.mark.parametrize("page", generate_references.PAGES)
def test_generated_reference_is_current(page: str) -> None:
    text = (ROOT / "docs" / page).read_text(encoding="utf-8")

    assert text == generate_references.PAGES[page](), "Run `make interface`."


def test_demo_shows_each_job() -> None:
    environment = os.environ | {"PATH": f"{PROGRAM.parent}{os.pathsep}{os.environ['PATH']}"}

    output = subprocess.check_output(["bash", EXAMPLES / "demo.sh"], env=environment, text=True)

    assert verdicts(output) == DEMO_VERDICTS
    assert re.findall(r"error\[(.*)\]", output)[:2] == ["request-below-page", "bystander"]
    assert "108Mi" in output  # 44Mi + 64Mi
    assert re.search(r"shop/api .* 955Mi .* 947.2Mi", output)  # 256Mi + 0.9 * (1Gi - 256Mi)
    assert "486.4Mi" in output  # 256Mi + 0.9 * (512Mi - 256Mi)
    assert "[min-equals-max]" in output
    assert "would fire 1 time" in output


def test_commands_of_the_demo_can_be_pasted_in_a_clone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shutil.copytree(EXAMPLES, tmp_path / "examples")
    monkeypatch.chdir(tmp_path)
    script = (EXAMPLES / "demo.sh").read_text(encoding="utf-8").replace("\\\n", "")

    outputs = [run_command(line) for line in re.findall(r"^show \d \d (.*)", script, re.MULTILINE)]

    assert verdicts("".join(map(str, outputs))) == DEMO_VERDICTS


@pytest.mark.parametrize("page", PAGES, ids=page_id)
def test_source_paths_in_prose_exist(page: Path) -> None:
    text = page.read_text(encoding="utf-8")
    paths = set(re.findall(r"`((?:memqos|cli|tests|hack|docs|examples)/[\w/.]+)`", text))
    paths.discard("memqos/ignore")  # An annotation.

    assert [path for path in paths if not (ROOT / path).exists()] == []
