"""Tests that a log gives the same answer in each form in which people save it."""

import re
from pathlib import Path
from unicodedata import category, name

import pytest

from memqos.errors import InputError
from memqos.triage.postmortem.parsing.parser import parse_log
from memqos.triage.postmortem.report import explain_text
from tests.benchmarks._large_inputs import as_json


DMESG = (Path(__file__).parents[3] / "examples/dmesg.txt").read_text()
UPTIME = re.compile(r"^\[ *[0-9.]+\] ", re.MULTILINE)
RECORDS = list(as_json([UPTIME.sub("Mar 11 08:00:00 w7 kernel: ", DMESG)]))
SPACES = [chr(code) for code in range(0x80, 0x10000) if category(chr(code)) == "Zs"]
FORMS = {
    "cr": DMESG.replace("\n", "\r"),
    **{name(space): DMESG.replace(" ", space) for space in SPACES},
    "tabs": re.sub(r"(?<=\S)  +", "\t", DMESG),
    "zeros-after-a-crash": DMESG + "\0" * 100 + "\n\0\0",
    "dmesg-delta": UPTIME.sub("[<    0.000004>] ", DMESG),
    "dmesg-decode": UPTIME.sub("kern  :warn  : ", DMESG),
    "dmesg-decode-delta": UPTIME.sub("kern  :notice: [<    0.000004>] ", DMESG),
    "json-sse": "".join(f"data: {record}\n" for record in RECORDS),
}


def kills_and_causes(text: str) -> object:
    causes = [finding.code for finding in explain_text(text).report.findings]
    return [event.cgroup for event in parse_log(text).events], causes


@pytest.mark.parametrize("form", FORMS)
def test_form_has_the_same_kills_and_causes(form: str) -> None:
    assert kills_and_causes(FORMS[form]) == kills_and_causes(DMESG)


def test_kill_that_userspace_wrote_does_not_count_without_a_time() -> None:
    with pytest.raises(InputError):
        parse_log(UPTIME.sub("user  :warn  : ", DMESG))


def test_appended_utf16_is_refused() -> None:
    appended = DMESG.replace("\n", "\r\n").encode("utf-16-le").decode()

    with pytest.raises(InputError, match="UTF-16"):
        parse_log(f"[    1.000000] up\n{appended}")
