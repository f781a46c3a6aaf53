"""Tests for the shared screen layout."""

import pytest

from memqos_cli.output.screen import finding_block, labeled, sections, status_line


def test_screen_has_a_verdict_findings_and_a_summary() -> None:
    screen = sections(
        status_line("FAIL", "1 problem."),
        "",
        finding_block("error", "oom", "shop/web", "Out of memory.", location="pods.yaml:3"),
        "Found 1 error.",
    )

    assert screen == (
        "FAIL: 1 problem.\n\n"
        "pods.yaml:3: error[oom] shop/web\n  Out of memory.\n\n"
        "Found 1 error.\n"
    )


def test_finding_escapes_control_characters() -> None:
    text = finding_block("info", "oom", "a\nOK: b", "\x1b[2J")

    assert text == "info[oom] a\\nOK: b\n  \\x1b[2J\n"


@pytest.mark.usefixtures("capsys")
def test_labeled_text_wraps_in_its_column_at_80() -> None:
    assert labeled("Cause", f"{'x' * 68} y z") == f"Cause:    {'x' * 68} y\n          z\n"
