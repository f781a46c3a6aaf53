"""Report the mistakes with which kubelet's systemd unit does not start at all.

No other fix helps until the unit is corrected, and correcting it can change kubelet's flags. Its
fix therefore comes before any other advice. A mistake is an error if systemd is known to refuse
the unit, and otherwise a warning that leaves the result open.
"""

from __future__ import annotations

from attrs import evolve

from memqos.base.wording import sentence
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.faults import NextStart, TextFault
from memqos.kubelet.validation.reload import RELOAD, RELOAD_CAUTION, is_unit_file
from memqos.reporting.advice import Advice, fix
from memqos.reporting.findings import Finding, Location
from memqos.reporting.rules.memory_manager import FLAG_EDITED, UNIT_INVALID


_MASKED = Finding(
    rule=FLAG_EDITED,
    message="This file is empty or a link to /dev/null, which masks kubelet's unit, so systemd "
    "will refuse to start kubelet.",
    summary="kubelet's unit is masked",
    advice=fix(
        "If kubelet should run, remove the file if it is a link, or else restore its content. "
        "Then run 'systemctl daemon-reload'.",
        side_effects=[RELOAD_CAUTION],
    ),
)
_RIVAL_UNIT = Finding(
    rule=FLAG_EDITED,
    message="This unit is enabled, and so is the unit of another installer. Either can start "
    "kubelet, and memqos checked only the settings of the other one.",
    summary="two installers have enabled units that start kubelet",
    advice=fix(
        "Disable the unit that you no longer use with 'systemctl disable --no-reload UNIT', and "
        "run memqos again."
    ),
)
_NO_COMMAND = Finding(
    rule=UNIT_INVALID,
    message="This file leaves kubelet's unit without an ExecStart command, so systemd will refuse "
    "to start kubelet once it has loaded the file.",
    summary="kubelet's unit has no ExecStart command",
    advice=fix(
        "Restore the ExecStart line with kubelet's command, and run 'systemctl daemon-reload'.",
        side_effects=[RELOAD_CAUTION],
    ),
)
_SECOND_COMMAND = Finding(
    rule=UNIT_INVALID,
    message="kubelet's unit and its drop-ins have more than one ExecStart command, so systemd "
    "will refuse to restart kubelet once it has loaded them.",
    summary="kubelet's unit has more than one ExecStart command",
    advice=fix(
        "Add an empty 'ExecStart=' line before the last command, and run "
        "'systemctl daemon-reload' before the restart.",
        side_effects=[RELOAD_CAUTION],
    ),
)
_MISSING_FILE = Finding(
    rule=FLAG_EDITED,
    message="kubelet's unit requires this environment file, which memqos did not find. If the "
    "node lacks the file, systemd will not start kubelet.",
    summary="an environment file of kubelet's unit is missing",
    advice=fix(
        "Restore the file before you restart kubelet. If only a copy of the node lacks it, add it "
        "to the copy."
    ),
)
_MALFORMED_FILE = Finding(
    rule=FLAG_EDITED,
    message="This file has a syntax error, so a restart of kubelet will probably fail.",
    summary="a file that kubelet needs when it restarts has a syntax error",
    advice=fix("Correct its quotation marks, indentation or line ends, and run memqos again."),
)


def unit_mistakes(config: KubeletConfig | None) -> list[Finding]:
    """Return the mistakes with which kubelet's unit does not start at all."""
    start = config.source.next_start if config else None
    return mistakes_in(start) if start else []


def unit_errors(config: KubeletConfig | None) -> list[Finding]:
    """Return those of the `unit_mistakes` for which systemd is known not to start kubelet."""
    return [mistake for mistake in unit_mistakes(config) if mistake.prevents_startup]


def mistakes_in(start: NextStart) -> list[Finding]:
    """Return a finding for each file that keeps the unit from starting."""
    mistakes = (
        (_MASKED, start.masking_file),
        (_RIVAL_UNIT, start.rival_file),
        (_NO_COMMAND, start.clearing_file),
        (_SECOND_COMMAND, start.rejected_file),
        (_MISSING_FILE, start.missing_file),
        (_MALFORMED_FILE, start.malformed_file),
    )
    in_files = [evolve(finding, location=Location(file)) for finding, file in mistakes if file]
    return [*map(_text_finding, start.text_faults), *in_files]


def _text_finding(fault: TextFault) -> Finding:
    advice = fix(fault.fix)
    if is_unit_file(fault.file):
        advice = fix(f"{fault.fix} {RELOAD}", side_effects=[RELOAD_CAUTION])
    if fault.stops_service:
        rule, effect = UNIT_INVALID, "systemd will not start kubelet"
        summary = "systemd cannot read a file that it needs to start kubelet"
    elif fault.depends_on_version:
        rule, effect = FLAG_EDITED, "kubelet's flags depend on the version of systemd"
        summary = "systemd may skip some of kubelet's flags"
    else:
        rule, effect = FLAG_EDITED, "systemd skips settings in this file"
        summary = "systemd skips settings in a file of kubelet's unit"
    return Finding(
        rule=rule,
        # If systemd is known to skip the text, the checks have skipped it too.
        leaves_open=fault.depends_on_version,
        message=f"{effect} because {fault.cause}.",
        summary=summary,
        advice=advice,
        location=Location(fault.file, fault.line),
    )


def after_unit_fix(advice: Advice | None, config: KubeletConfig | None) -> Advice:
    """Return the fix of the `unit_mistakes`, followed by `advice` if any still applies."""
    advice = advice or fix("Change nothing else until memqos has checked the corrected unit.")
    sentences = []
    side_effects: list[str] = []
    for mistake in unit_mistakes(config):
        if mistake.location:
            sentences.append(sentence(f"{mistake.summary} ({mistake.location.file})"))
            sentences.append(mistake.advice.explanation)
        side_effects += mistake.advice.side_effects
    return evolve(
        advice,
        explanation=" ".join((*sentences, advice.explanation)),
        side_effects=tuple(dict.fromkeys((*side_effects, *advice.side_effects))),
        condition="kubelet's unit has been corrected.",
    )
