"""Tests for explain, help, version and completion, and for the code reference."""

import re
from collections.abc import Iterable
from pathlib import Path

import pytest
from click.shell_completion import ShellComplete

from memqos import __version__, plan_cgroups
from memqos.adapters.package_data import CodeText, check_names, code_texts
from memqos.core.victim import Eligibility
from memqos.manifests.node import NodeFacts
from memqos.memory_manager.reasons import Reason, UnknownReason, Verdict
from memqos.memory_manager.remediation.remedy import Action
from memqos.oom.action_log import ActionOutcome
from memqos.oom.handler import CycleOutcome
from memqos.reporting.rules import Rule
from memqos.reporting.rules.catalog import RULE_GROUPS, RULES
from memqos.reporting.rules.kubelet import REJECTED
from memqos.reporting.rules.memory_qos import PLAN
from memqos.reporting.rules.postmortem import CAUSES
from memqos.triage.postmortem.events import KillCause
from memqos_cli import exit_codes
from memqos_cli.main import cli
from tests.support.commands.program import memqos


EXPLANATIONS = code_texts()
EXITS = [str(code) for code in vars(exit_codes).values() if isinstance(code, int)]
PAGES: dict[str, Iterable[str]] = {
    "exit-status": EXITS,
    "kubernetes-terms": [
        *("137", "OOMKilled", "Evicted", "UnexpectedAdmissionError", "TopologyAffinityError"),
        *("OutOfmemory", "memory.min", "memory.low", "memory.high", "memory.max"),
    ],
    "memory-manager": [code for code in (*Verdict, *Reason, *UnknownReason) if code not in RULES],
    **{group.page: [rule.code for rule in group] for group in RULE_GROUPS},
    "next-steps": Action,
    "oom-outcomes": [
        *CycleOutcome,
        *ActionOutcome,
        *Eligibility,
        *(cause for cause in KillCause if cause not in {rule.code for rule in CAUSES}),
    ],
}


def page_entries(page: str) -> list[CodeText]:
    """Return the entries on one reference page."""
    return [text for text in EXPLANATIONS if text.page == page]


@pytest.mark.parametrize("page", PAGES)
def test_every_code_is_explained_exactly_once(page: str) -> None:
    codes = [text.code for text in page_entries(page)]

    assert sorted(codes) == sorted(set(map(str, PAGES[page])))


def test_every_entry_has_a_known_page_a_source_and_a_meaning() -> None:
    assert {text.page for text in EXPLANATIONS} == {*PAGES, "skipped-checks"}
    for text in EXPLANATIONS:
        assert text.source == "memqos" or text.source.startswith("https://"), text.code
        assert text.meaning.endswith("."), text.code


def config_in(example: str) -> str:
    """Return the KubeletConfiguration fields that an example quotes, as YAML."""
    fields = re.findall(r"`(\w+): (.*?)`", example)
    pod_fields = {"limits", "requests", "resources", "runtimeClassName", "spec", "values"}
    return "".join(f"{name}: {value}\n" for name, value in fields if name not in pod_fields)


@pytest.mark.parametrize(
    "rule", [rule for rule in (*PLAN, *REJECTED) if config_in(rule.example)], ids=repr
)
def test_kubelet_config_example_triggers_its_rule_and_the_correction_does_not(rule: Rule) -> None:
    def codes(example: str) -> set[str]:
        header = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
        version = "1.36" if "1.36" in example else "1.37"
        node = NodeFacts(capacity_bytes=4 << 30)
        plan = plan_cgroups(header + config_in(example), node, kubelet_version=version)
        return {code for finding in plan.report.findings for code in finding.codes}

    assert rule.code in codes(rule.example)
    assert rule.code not in codes(rule.correction)


def test_explain_prints_all_sections_and_ignores_case() -> None:
    result = memqos("explain", "drift-exceeds-bound")

    assert result.code == 0
    assert result.out.startswith("drift-exceeds-bound (Memory Manager: checkpoint findings)\n")
    for name in ("Cause:", "Fix:", "Example:", "Source:"):
        assert f"\n{name} " in result.out
    assert memqos("explain", "Drift-Exceeds-Bound").out == result.out


def test_skipped_checks_in_the_source_and_the_reference_agree() -> None:
    package = Path(__file__).parents[3] / "memqos"
    source = "".join(path.read_text(encoding="utf-8") for path in package.rglob("*.py"))

    assert set(re.findall(r'SkippedCheck\(\s*"(.*?)"', source)) <= check_names()
    assert [
        text.code for text in page_entries("skipped-checks") if f'"{text.code}"' not in source
    ] == []


def test_skipped_checks_and_terms_lead_to_a_command_with_existing_options() -> None:
    for text in (*page_entries("skipped-checks"), *page_entries("kubernetes-terms")):
        program, command, *words = text.example.strip("`").split()
        result = memqos("help", command)
        options = re.findall(r"--?[a-z][a-z-]*", result.out)

        assert (program, result.code) == ("memqos", 0), text.code
        assert {word for word in words if re.match("--?[a-z]", word)} <= set(options), text.code


@pytest.mark.parametrize(
    ("word", "command"),
    [
        ("oomkilled", "explain-oom"),
        ("Evicted", "explain-oom"),
        ("OutOfmemory", "explain-oom"),
        ("UnexpectedAdmissionError", "reserve-memory"),
        ("memory.min", "audit-cgroups"),
        ("high", "measure-events"),
    ],
)
def test_word_that_users_see_leads_to_the_command_that_answers(word: str, command: str) -> None:
    result = memqos("explain", word)

    assert result.code == 0
    assert f"memqos {command}" in result.out


def test_ambiguous_code_prints_every_meaning() -> None:
    lines = memqos("explain", "error").out.splitlines()

    assert [line for line in lines if line.startswith("error ")] == [
        "error (Memory Manager: results and reasons)",
        "error (OOM handling: outcomes)",
    ]


def test_list_includes_every_code() -> None:
    result = memqos("explain", "--list")

    assert {line.split(" ")[0] for line in result.out.splitlines()} >= {
        t.code for t in EXPLANATIONS
    }


@pytest.mark.parametrize(
    ("arguments", "hint"),
    [
        (["thottled"], "did you mean throttled?"),
        (["xyzzy"], "use --list to see all codes"),
        ([], "pass either a CODE or --list"),
        (["oom", "--list"], "pass either a CODE or --list"),
    ],
)
def test_unknown_or_missing_code_exits_2_with_a_hint(arguments: list[str], hint: str) -> None:
    result = memqos("explain", *arguments)

    assert (result.code, result.out, result.err.count("\n")) == (2, "", 1)
    assert hint in result.err


def test_help_command_matches_the_help_option() -> None:
    assert memqos("help").out == memqos("--help").out
    assert "--debug" in memqos("help", "snapshot").out
    assert memqos("help", "snapshoot").code == 2


def test_version_command_prints_the_package_version() -> None:
    assert memqos("version").out == memqos("--version").out == f"memqos, version {__version__}\n"


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        (["help"], ["rebaseline-checkpoint", "reserve-memory"]),
        (["explain"], ["recursiveprot-missing", "refused"]),
    ],
)
def test_shell_completes_commands_and_codes(words: list[str], expected: list[str]) -> None:
    completions = ShellComplete(cli, {}, "memqos", "").get_completions(words, "re")

    assert set(expected) <= {item.value for item in completions}


@pytest.mark.parametrize("shell", ["fish", "zsh"])
def test_completion_script_sets_the_click_variable(shell: str) -> None:
    result = memqos("completion", shell)

    assert result.code == 0
    assert f"_MEMQOS_COMPLETE={shell}_complete" in result.out


@pytest.mark.parametrize("prefix", ["", "[memorymanager] "])
def test_error_text_of_kubelet_points_to_validate_checkpoint(prefix: str) -> None:
    text = f"{prefix}the expected machine state is different from the real one"

    result = memqos("explain", text)

    assert result.code == 2
    assert "memqos validate-checkpoint" in " ".join(result.err.split())
