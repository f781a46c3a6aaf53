"""Render the findings of a plan as JUnit XML, SARIF 2.1.0 or GitHub annotations."""

from __future__ import annotations

import json
import socket
from collections.abc import Collection
from hashlib import sha256
from typing import Any
from urllib.parse import quote
from xml.etree import ElementTree as ET

from memqos import __version__
from memqos.adapters.package_data import CodeText, code_texts
from memqos.adapters.source_map import Location, SourceMap
from memqos.memory_qos import Finding, Plan, Severity, failing_findings
from memqos_cli.output.results import advice_text
from memqos_cli.output.terminal import printable, utc


_SARIF_SCHEMA = "https://docs.oasis-open.org/sarif/sarif/v2.1.0/os/schemas/sarif-schema-2.1.0.json"
_SARIF_LEVELS = {Severity.INFO: "note", Severity.WARNING: "warning", Severity.ERROR: "error"}
_GITHUB_LEVELS = {Severity.INFO: "notice", Severity.WARNING: "warning", Severity.ERROR: "error"}


def render(
    plan: Plan,
    sources: SourceMap,
    output: str,
    times: tuple[float, float],
    fail_on: Collection[str],
) -> str:
    """Render the findings as ``junit``, ``sarif`` or ``github``.

    Args:
        plan: The plan.
        sources: Locates findings in the input files.
        output: The format.
        times: When the run began and ended, in seconds since the epoch.
        fail_on: The codes and severities that fail the command.
    """
    if output == "junit":
        return _junit(plan, sources, times, fail_on)
    return {"sarif": _sarif, "github": _github}[output](plan, sources)


def _junit(
    plan: Plan, sources: SourceMap, times: tuple[float, float], fail_on: Collection[str]
) -> str:
    """Format a test case for the node and for each pod.

    A test case fails if any of its findings matches `fail_on`.

    GitLab reads `file` and `time` from each case; Jenkins reads `timestamp` and `hostname` from
    the suite. GitLab adds up the times, so only the node's case carries the run time.
    """
    seconds = f"{max(0.0, times[1] - times[0]):.3f}"
    cases: dict[str, list[Finding]] = {"node": []}
    for cgroup in plan.cgroups:
        if cgroup.pod is not None:
            cases.setdefault(cgroup.pod, [])
    for finding in plan.findings:
        cases.setdefault(finding.pod or "node", []).append(finding)
    failing = {
        name: [
            item
            for severity in reversed(Severity)
            for item in failing_findings(findings, fail_on)
            if item.severity is severity
        ]
        for name, findings in cases.items()
    }
    failures = str(sum(1 for findings in failing.values() if findings))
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
    for name, findings in cases.items():
        location = sources.locate_pod(None if name == "node" else name)
        case = ET.SubElement(
            suite,
            "testcase",
            classname="plan-cgroups",
            name=printable(name),
            time=seconds if name == "node" else "0",
        )
        if location is not None and location.file != "-":
            case.set("file", printable(location.file))
        if failing[name]:
            failure = ET.SubElement(
                case,
                "failure",
                type=failing[name][0].code,
                message=printable(failing[name][0].message),
            )
            failure.text = _lines(failing[name], sources)
        if others := [item for item in findings if item not in failing[name]]:
            ET.SubElement(case, "system-out").text = _lines(others, sources)
    root = ET.Element("testsuites", tests=str(len(cases)), failures=failures, errors="0")
    root.append(suite)
    ET.indent(root)
    return '<?xml version="1.0" encoding="UTF-8"?>\n' + ET.tostring(root, "unicode") + "\n"


def _lines(findings: list[Finding], sources: SourceMap) -> str:
    lines = []
    for finding in findings:
        location = sources.locate(finding)
        prefix = "" if location is None else f"{_file_name(location)}:{location.line}: "
        lines.append(f"{prefix}{finding.severity} {finding.code}: {finding.message}")
        lines += advice_text(finding.advice, indent=2).splitlines()
    return "\n".join(map(printable, lines))


def _message(finding: Finding) -> str:
    """Format a finding as text that states what is affected, what is wrong and how to fix it."""
    advice = advice_text(finding.advice, indent=0).rstrip("\n")
    return f"{finding.subject or 'node'}: {finding.message}\n{advice}"


def _file_name(location: Location) -> str:
    return "stdin" if location.file == "-" else location.file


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
        # Code scanning rejects results without a location.
        location = sources.locate(finding) or Location("-", 1)
        result["locations"] = [
            {
                "physicalLocation": {
                    "artifactLocation": {"uri": _uri(_file_name(location))},
                    "region": {"startLine": location.line},
                }
            }
        ]
        results.append(result)
    explanations = {text.code: text for text in code_texts()}
    rules = [
        {
            "id": code,
            "shortDescription": {"text": explanations[code].meaning},
            "fullDescription": {"text": explanations[code].cause},
            "helpUri": explanations[code].source,
            "help": _help(explanations[code]),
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
    markdown = f"{text.meaning}\n\n**Fix:** {text.remedy}\n\n**Example:** {text.example}\n"
    return {"text": markdown.replace("*", "").replace("`", ""), "markdown": markdown}


def _uri(path: str) -> str:
    scheme = "file://" if path.startswith("/") else ""
    return scheme + quote(path.removeprefix("./"), errors="replace")


def _github(plan: Plan, sources: SourceMap) -> str:
    lines = []
    for finding in plan.findings:
        location = sources.locate(finding)
        properties = [("title", f"memqos {finding.code}")]
        if location is not None and location.file != "-":
            properties = [("file", location.file), ("line", str(location.line)), *properties]
        text = ",".join(f"{name}={_escape_property(value)}" for name, value in properties)
        message = _escape_message("\n".join(map(printable, _message(finding).split("\n"))))
        lines.append(f"::{_GITHUB_LEVELS[finding.severity]} {text}::{message}\n")
    return "".join(lines)


def _escape_message(text: str) -> str:
    return text.replace("%", "%25").replace("\r", "%0D").replace("\n", "%0A")


def _escape_property(text: str) -> str:
    return printable(_escape_message(text)).replace(":", "%3A").replace(",", "%2C")
