"""Options that suppress findings."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

import click

from memqos._util import counted
from memqos.adapters.fs.files import read_input
from memqos.errors import InputError
from memqos.formats.documents import parse_documents
from memqos.manifests.pod import Pod
from memqos.memory_qos import (
    SuppressedFinding,
    Suppressions,
    parse_baseline,
    parse_ignore_annotations,
    parse_ignore_rules,
)
from memqos_cli.options.common import combine
from memqos_cli.options.defaults import SETTINGS_FILE, read_settings
from memqos_cli.output.terminal import note


suppression_options = combine(
    click.option(
        "--baseline",
        type=click.Path(readable=False),
        metavar="FILE",
        help="Ignore the findings listed in this file, which is the -o json output of an "
        "earlier run.",
    ),
    click.option(
        "--no-ignores",
        is_flag=True,
        help="Disable the ignore rules in annotations and .memqos.yaml.",
    ),
)


def load_suppressions(
    pods: Iterable[Pod], baseline: str | None, *, no_ignores: bool
) -> Suppressions:
    """Read which findings to suppress from --baseline, .memqos.yaml and pod annotations.

    Raises:
        HostIOError: A file cannot be read.
        InputError: The baseline or an ignore rule is invalid.
    """
    keys = frozenset() if baseline is None else _read_baseline(baseline)
    if no_ignores:
        return Suppressions(baseline=keys)
    rules = parse_ignore_rules(read_settings().ignore, SETTINGS_FILE)
    annotations, errors = parse_ignore_annotations(pods)
    for error in errors:
        note(str(error))
    if rules:
        note(f"{SETTINGS_FILE} sets {counted(len(rules), 'ignore rule')}", always=True)
    return Suppressions(rules=rules, annotations=annotations, baseline=keys)


def report_suppressed(suppressed: Sequence[SuppressedFinding]) -> None:
    """Print how many findings were suppressed, and why."""
    counts = Counter(item.rule for item in suppressed)
    if suppressed:
        baseline = f" ({counts[None]} listed in the baseline)" if counts[None] else ""
        note(f"{counted(len(suppressed), 'finding')} suppressed{baseline}", always=True)
    for rule, count in counts.items():
        if rule is not None:
            note(f"ignored {count} {rule.code}: {rule.reason} ({rule.source})")


def _read_baseline(path: str) -> frozenset[tuple[str | None, ...]]:
    documents = parse_documents(read_input(path), path)
    try:
        return parse_baseline(document.data for document in documents)
    except InputError as error:
        raise error.locate(source=path) from None
