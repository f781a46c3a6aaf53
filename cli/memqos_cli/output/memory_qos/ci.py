"""A plan's findings for CI systems: JUnit, SARIF 2.1.0, GitHub annotations."""

from __future__ import annotations

import json
import socket
from hashlib import sha256
from typing import Any
from xml.etree import ElementTree as ET

from memqos import __version__
from memqos.adapters.package_data import CodeText, code_texts
from memqos.adapters.source_map import Location, SourceMap
from memqos.memory_qos import Finding, Plan, Severity
from memqos_cli.output.results import advice_text
from memqos_cli.output.terminal import printable, utc


_SARIF_SCHEMA = "https://docs.oasis-open.org/sarif/sarif/v2.1.0/os/schemas/sarif-schema-2.1.0.json"
_SARIF_LEVELS = {Severity.INFO: "note", Severity.WARNING: "warning", Severity.ERROR: "error"}
_GITHUB = {Severity.INFO: "notice", Severity.WARNING: "warning", Severity.ERROR: "error"}


def render(plan: Plan, sources: SourceMap, output: str, times: tuple[float, float]) -> str:
    """Render the findings as ``junit``, ``sarif`` or ``github``.

    Args:
        plan: the plan.
        sources: tells in which line of which file each finding belongs.
        output: the format.
        times: when the run began and ended, in seconds since the epoch.
    """
    if output == "junit":
        return _junit(plan, sources, times)
    return {"sarif": _sarif, "github": _github}[output](plan, sources)


def _junit(plan: Plan, sources: SourceMap, times: tuple[float, float]) -> str:
    """One test case for the node and one for each pod; errors and warnings fail it.

    GitLab reads `file` and `time` of a case, Jenkins `timestamp` and `hostname` of a suite.
    All pods are planned at once, so the case of the node has the time of the run: GitLab adds up
    the cases.
    """
    seconds = f"{max(0.0, times[1] - times[0]):.3f}"
    cases: dict[str, list[Finding]] = {"node": []}
    for cgroup in plan.cgroups:
        if cgroup.pod is not None:
            cases.setdefault(cgroup.pod, [])
    for finding in plan.findings:
        cases.setdefault(finding.pod or "node", []).append(finding)
    bad = {
        name: [
            item
            for severity in (Severity.ERROR, Severity.WARNING)
            for item in found
            if item.severity is severity
        ]
        for name, found in cases.items()
    }
    failures = str(sum(1 for found in bad.values() if found))
    suite = ET.Element(
        "testsuite",
        name="memqos plan-cgroups",
        tests=str(len(cases)),
        failures=failures,
        errors="0",
        skipped="0",
        time=seconds,
        timestamp=utc(times[0], "%Y-%m-%dT%H:%M:%S"),
        hostname=printable(socket.gethostname()),
    )
    for name, found in cases.items():
        place = sources.locate_pod(None if name == "node" else name)
        case = ET.SubElement(
            suite,
            "testcase",
            classname="plan-cgroups",
            name=printable(name),
            time=seconds if name == "node" else "0",
        )
        if place is not None and place.file != "-":
            case.set("file", printable(place.file))
        if bad[name]:
            failure = ET.SubElement(
                case, "failure", type=bad[name][0].code, message=printable(bad[name][0].message)
            )
            failure.text = _lines(bad[name], sources)
        elif found:
            ET.SubElement(case, "system-out").text = _lines(found, sources)
    root = ET.Element("testsuites", tests=str(len(cases)), failures=failures, errors="0")
    root.append(suite)
    ET.indent(root)
    return '<?xml version="1.0" encoding="UTF-8"?>\n' + ET.tostring(root, "unicode") + "\n"


def _lines(findings: list[Finding], sources: SourceMap) -> str:
    lines = []
    for finding in findings:
        place = sources.locate(finding)
        where = "" if place is None else f"{_name(place)}:{place.line}: "
        lines.append(f"{where}{finding.severity} {finding.code}: {finding.message}")
        lines += advice_text(finding.advice, indent=2).splitlines()
    return "\n".join(map(printable, lines))


def _message(finding: Finding) -> str:
    """Say what is wrong with what, and what ends it."""
    step = advice_text(finding.advice, indent=0).rstrip("\n")
    return f"{finding.subject or 'node'}: {finding.message}\n{step}"


def _name(place: Location) -> str:
    return "stdin" if place.file == "-" else place.file


def _sarif(plan: Plan, sources: SourceMap) -> str:
    results = []
    for finding in plan.findings:
        result: dict[str, Any] = {
            "ruleId": finding.code,
            "level": _SARIF_LEVELS[finding.severity],
            "message": {"text": _message(finding)},
            "partialFingerprints": {
                "memqos/v1": sha256(
                    f"{finding.code}\0{finding.subject}".encode("utf-8", "replace")
                ).hexdigest()[:32]
            },
        }
        # Code scanning refuses results without a location.
        place = sources.locate(finding) or Location("-", 1)
        result["locations"] = [
            {
                "physicalLocation": {
                    "artifactLocation": {"uri": _uri(_name(place))},
                    "region": {"startLine": place.line},
                }
            }
        ]
        results.append(result)
    texts = {text.code: text for text in code_texts()}
    rules = [
        {
            "id": code,
            "shortDescription": {"text": texts[code].meaning},
            "fullDescription": {"text": texts[code].cause},
            "helpUri": texts[code].source,
            "help": _help(texts[code]),
        }
        for code in sorted({finding.code for finding in plan.findings})
    ]
    driver = {"name": "memqos", "version": __version__, "rules": rules}
    log = {
        "$schema": _SARIF_SCHEMA,
        "version": "2.1.0",
        "runs": [{"tool": {"driver": driver}, "results": results}],
    }
    return json.dumps(log, indent=2) + "\n"


def _help(text: CodeText) -> dict[str, str]:
    markdown = f"{text.meaning}\n\n**Do:** {text.remedy}\n\n**Example:** {text.example}\n"
    return {"text": markdown.replace("*", "").replace("`", ""), "markdown": markdown}


def _uri(path: str) -> str:
    from urllib.parse import quote

    return ("file://" if path.startswith("/") else "") + quote(
        path.removeprefix("./"), errors="replace"
    )


def _github(plan: Plan, sources: SourceMap) -> str:
    lines = []
    for finding in plan.findings:
        place = sources.locate(finding)
        properties = [("title", f"memqos {finding.code}")]
        if place is not None and place.file != "-":
            properties = [("file", place.file), ("line", str(place.line)), *properties]
        text = ",".join(f"{name}={_property(value)}" for name, value in properties)
        message = _data("\n".join(map(printable, _message(finding).split("\n"))))
        lines.append(f"::{_GITHUB[finding.severity]} {text}::{message}\n")
    return "".join(lines)


def _data(text: str) -> str:
    return text.replace("%", "%25").replace("\r", "%0D").replace("\n", "%0A")


def _property(text: str) -> str:
    return printable(_data(text)).replace(":", "%3A").replace(",", "%2C")
