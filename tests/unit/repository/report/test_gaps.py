"""A gap leaves the result open, and is accepted for one file and one reason."""

import pytest
import yaml

from memqos.errors import InputError
from memqos.reporting.findings import Location
from memqos.reporting.report import Report
from memqos.repository.report import gaps
from memqos.repository.report.other_tools import HELMFILE, ReleaseFile


FILE = "apps/web.yaml"
ENTRY = gaps.ChartEntry("charts/shop", FILE, replaces_defaults=False)


@pytest.mark.parametrize(
    ("gap", "reason"),
    [
        (gaps.unparsed_file(FILE, None), "unparsed-file"),
        (gaps.unusable_hidden_file(FILE, InputError("not YAML")), "unusable-file"),
        (gaps.lfs_pointer(FILE), "lfs-pointer"),
        (gaps.other_extension(FILE), "other-extension"),
        (gaps.unreadable_template(FILE, 1 << 20), "unreadable-template"),
        (gaps.packaged_chart(FILE), "packaged-chart"),
        (gaps.unreadable_archive(FILE), "unreadable-archive"),
        (gaps.unapplied_values(FILE, ENTRY), "unapplied-values"),
        (gaps.unapplied_release(ReleaseFile(FILE, HELMFILE, 1, True)), "unapplied-values"),
        (gaps.unused_settings(FILE), "unused-settings"),
    ],
)
def test_gap_is_about_its_file_and_leaves_the_result_open(gap, reason):
    assert (gap.code, gap.pod, gap.location) == ("not-checked", FILE, Location(FILE))
    assert gap.evidence["reason"] == reason
    assert Report(findings=[gap]).status() == "UNKNOWN"


def test_syntax_error_has_its_line_but_no_password():
    gap = gaps.unparsed_file(FILE, InputError("bad key https://me:hunter2@example.com", line=7))

    assert gap.location == Location(FILE, 7)
    assert "hunter2" not in gap.message


@pytest.mark.parametrize(("replaces_defaults", "lists"), [(False, [[FILE]]), (True, [[], [FILE]])])
def test_entries_to_paste_keep_the_defaults_in_the_check(replaces_defaults, lists):
    gap = gaps.unapplied_values(FILE, ENTRY._replace(replaces_defaults=replaces_defaults))

    (step,) = gap.advice.steps
    assert yaml.safe_load("\n".join(step.script)) == [
        {"path": "charts/shop", "values": files} for files in lists
    ]


def test_name_of_an_archive_cannot_become_an_option_of_tar():
    (step,) = gaps.packaged_chart("--to-command=a.tgz").advice.steps

    assert step.command.argv == ("tar", "-xz", "--file=--to-command=a.tgz", "--directory=.")
