"""Read which findings the user has accepted, with a baseline or with ignore rules."""

from __future__ import annotations

from attrs import evolve

from memqos.adapters.fs.inputs import read_input
from memqos.adapters.fs.spelling import respell, respell_subject
from memqos.adapters.repository.settings import SETTINGS_FILE, Settings
from memqos.errors import InputError
from memqos.formats.documents import parse_documents
from memqos.reporting.baseline import Baseline, baseline_of, parse_baseline
from memqos.reporting.rules.memory_qos import CODES
from memqos.reporting.suppressions import Suppressions, parse_ignore_rules


def read_suppressions(
    settings: Settings, baseline: str | None, *, use_ignores: bool
) -> Suppressions:
    """Combine the ignore rules of the settings with the baseline in a file, if one is named.

    Raises:
        HostIOError: The file cannot be read.
        InputError: The baseline or an ignore rule is invalid.
    """
    keys = _read_baseline(baseline) if baseline else {}
    if not use_ignores:
        return Suppressions(baseline=keys, reads_annotations=False)
    rules = tuple(
        evolve(rule, pattern=respell_subject(rule.pattern))
        for rule in parse_ignore_rules(settings.ignore, SETTINGS_FILE, CODES)
    )
    return Suppressions(rules=rules, baseline=keys)


def _read_baseline(path: str) -> Baseline:
    documents = parse_documents(read_input(path), path)
    try:
        baseline = parse_baseline(document.data for document in documents)
    except InputError as error:
        raise error.locate(source=path) from None
    return baseline_of(
        entry._replace(pod=respell_subject(entry.pod), file=respell(entry.file))
        for entries in baseline.values()
        for entry in entries
    )
