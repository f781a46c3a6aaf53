"""Options that suppress findings."""

from __future__ import annotations

import click

from memqos.adapters.fs.files import read_input
from memqos.errors import InputError
from memqos.formats.documents import parse_documents
from memqos.rules.memory_qos import CODES
from memqos.suppressions import Baseline, Suppressions, parse_baseline, parse_ignore_rules
from memqos.wording import counted
from memqos_cli.options.common import combine
from memqos_cli.options.defaults import SETTINGS_FILE, read_settings
from memqos_cli.output.terminal import note


suppression_options = combine(
    click.option(
        "--baseline",
        type=click.Path(readable=False),
        metavar="FILE",
        help="Ignore the findings listed in this file, which is the -o json output of an "
        "earlier run. Pass an empty value to turn off a baseline that .memqos.yaml or "
        "MEMQOS_BASELINE sets.",
    ),
    click.option(
        "--no-ignores",
        is_flag=True,
        help="Disable the ignore rules in annotations and .memqos.yaml.",
    ),
)


def load_suppressions(baseline: str | None, *, no_ignores: bool) -> Suppressions:
    """Read which findings to suppress from --baseline and .memqos.yaml.

    Raises:
        HostIOError: A file cannot be read.
        InputError: The baseline or an ignore rule is invalid.
    """
    keys = _read_baseline(baseline) if baseline else {}
    if no_ignores:
        return Suppressions(baseline=keys, reads_annotations=False)
    rules = parse_ignore_rules(read_settings().ignore, SETTINGS_FILE, CODES)
    if rules:
        note(f"{SETTINGS_FILE} sets {counted(len(rules), 'ignore rule')}", always=True)
    return Suppressions(rules=rules, baseline=keys)


def _read_baseline(path: str) -> Baseline:
    documents = parse_documents(read_input(path), path)
    try:
        return parse_baseline(document.data for document in documents)
    except InputError as error:
        raise error.locate(source=path) from None
