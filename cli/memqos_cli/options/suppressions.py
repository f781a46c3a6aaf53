"""Options that suppress findings."""

from __future__ import annotations

import os
from collections.abc import Callable, Collection
from typing import Any, TypeVar

import click
from attrs import evolve, frozen

from memqos.adapters.fs.files import (
    MAX_INPUT_BYTES,
    decode_input,
    read_file,
    read_input,
    write_atomically,
)
from memqos.adapters.fs.spelling import respell, respell_subject
from memqos.base.wording import counted
from memqos.errors import InputError
from memqos.formats.documents import parse_documents
from memqos.reporting.baseline import Baseline, baseline_document, baseline_of, parse_baseline
from memqos.reporting.findings import Result, Status
from memqos.reporting.rules.memory_qos import CODES
from memqos.reporting.serialize import API_VERSION
from memqos.reporting.suppressions import Suppressions, parse_ignore_rules
from memqos_cli.options.common import option_group
from memqos_cli.options.defaults import SETTINGS_FILE, read_settings
from memqos_cli.options.report import ARGUMENTS
from memqos_cli.options.source import find_source
from memqos_cli.output.acceptance import Invocation
from memqos_cli.output.document import render
from memqos_cli.output.model import Output
from memqos_cli.output.terminal import note


_R = TypeVar("_R", bound=Result)


@frozen(kw_only=True)
class SuppressionOptions:
    """The values of the suppression options."""

    baseline: str | None
    write_baseline: str | None
    no_ignores: bool

    def __attrs_post_init__(self) -> None:
        """Refuse a wrong --write-baseline before the check starts."""
        if self.write_baseline is not None:
            _require_replaceable(self.write_baseline)

    def run(
        self, check: Callable[[Suppressions], _R], fail_on: Collection[str]
    ) -> tuple[_R, dict[str, Any] | None]:
        """Run a check, and return its result and the new baseline to `save`, if there is one.

        With --write-baseline, the check runs again to verify that it passes with that baseline.
        """
        suppressions = load_suppressions(self.baseline, no_ignores=self.no_ignores)
        result = check(suppressions)
        if self.write_baseline:
            has_files = find_source(click.get_current_context()).has_files
            document = baseline_document(result.report, fail_on, has_files=has_files)
            accepted = check(evolve(suppressions, baseline=parse_baseline([document])))
            if accepted.report.status(fail_on) is Status.OK:
                return accepted, document
        return result, None

    def invocation(self) -> Invocation | None:
        """Describe how the command was run, or return None if it has tried to write a baseline."""
        if self.write_baseline:
            return None
        ctx = click.get_current_context()
        if not find_source(ctx).has_files:  # The plugin has removed kubectl's options.
            return Invocation(None, self.baseline, None)
        words = (*ctx.command_path.split(), *ctx.meta[ARGUMENTS])
        # A pipe is not among the words, and nothing after "--" would count as an option.
        can_repeat = {"-", "--"}.isdisjoint(words)
        settings_file = None if "--isolated" in words else SETTINGS_FILE
        return Invocation(words if can_repeat else None, self.baseline, settings_file)

    def save(self, document: dict[str, Any] | None, output: Output) -> None:
        """Write the new baseline from `run`, unless another requested file was not written."""
        if not (path := self.write_baseline):
            return
        if document is None or not output.added.is_conclusive:
            note(f"{path} was not written, because the check would not pass with it", always=True)
            return
        data = render(document, "json").encode()
        findings = counted(len(document["findings"]), "finding")
        if len(data) > MAX_INPUT_BYTES:
            raise InputError(f"a baseline of {findings} would be too large to read", source=path)
        write_atomically(path, data)
        note(f"wrote {findings} to {path}", always=True)


#: Passes a `SuppressionOptions` to the command as ``suppression``.
suppression_options = option_group(
    "suppression",
    SuppressionOptions,
    {
        "baseline": click.option(
            "--baseline",
            type=click.Path(readable=False),
            metavar="FILE",
            callback=lambda ctx, _param, path: "" if ctx.params.get("write_baseline") else path,
            help="Ignore the findings that --write-baseline saved in this file. Pass an empty "
            "value to turn off a baseline that .memqos.yaml or MEMQOS_BASELINE sets.",
        ),
        # This must never become a setting, or a pull request could accept its own findings.
        "write_baseline": click.option(
            "--write-baseline",
            type=click.Path(readable=False),
            metavar="FILE",
            default=None,  # Otherwise, click 8.3.0 shows other callbacks a placeholder.
            is_eager=True,  # It turns off --baseline.
            help="Accept the current findings, and save them in this file for --baseline.",
        ),
        "no_ignores": click.option(
            "--no-ignores",
            is_flag=True,
            help="Disable the ignore rules in annotations and .memqos.yaml.",
        ),
    },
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
    rules = tuple(
        evolve(rule, pattern=respell_subject(rule.pattern))
        for rule in parse_ignore_rules(read_settings().ignore, SETTINGS_FILE, CODES)
    )
    if rules:
        note(f"{SETTINGS_FILE} sets {counted(len(rules), 'ignore rule')}", always=True)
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


def _require_replaceable(path: str) -> None:
    """Refuse a file with content that memqos did not write. A damaged baseline is replaceable."""
    if path in ("", "-"):
        raise click.UsageError("--write-baseline needs the name of a file")
    content = read_file(path) if os.path.lexists(path) else b""
    if content and API_VERSION.encode() not in decode_input(content, path, limit=MAX_INPUT_BYTES):
        raise InputError(
            "this file is not a baseline, so memqos will not replace it; choose another name",
            source=path,
        )
