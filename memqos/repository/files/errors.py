"""Say why a chart, a kustomization or a template does not render."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from enum import StrEnum

from memqos.base.wording import join_words
from memqos.errors import InputError
from memqos.reporting.findings import Location


MISSING_DEPENDENCY = "missing in charts/ directory"


class Cause(StrEnum):
    """Why something was not rendered, or not exactly as it is deployed."""

    # A correct repository can have these.
    REMOTE = "remote-base"
    HELM_CHARTS = "helm-charts"
    OUTSIDE_FILE = "outside-file"
    PLUGIN = "plugin"
    COMPUTED_PLUGIN = "computed-plugin"
    DEPENDENCY = "missing-dependency"
    DEPENDENCY_VERSION = "dependency-version"
    OUTGROWN_LOCK = "outdated-lock"
    HELM = "helm-error"
    MISSING_API = "missing-api"
    LOOKUP = "lookup"
    SECRET_VALUE = "secret-value"
    KUSTOMIZE = "kustomize-error"
    TEMPLATE = "template"
    MISSING_CHART = "missing-chart"
    INVALID_RELEASE = "invalid-release"
    INVALID_OUTPUT = "invalid-output"  # One object of a release is invalid. The others count.
    PATCH = "invalid-patch"  # a patch of a deployer or of a post-renderer
    DEPLOYMENT = "deployed-folder"  # Something else keeps a deployer's folder from building.
    TEMPLATE_PATCH = "template-patch"
    REMOTE_VALUES = "remote-values"  # A release or a variable may read what was left out.
    UNDEFINED_VARIABLE = "undefined-variable"
    # These must be corrected.
    REFUSED = "refused"  # The kustomization is unsafe or invalid.
    UNUSABLE = "unusable"  # any other error
    # These are scope, because the input does not have what is missing.
    NOT_DOWNLOADED = "not-downloaded"
    LEFT_OUT = "left-out"  # the remote parts of a kustomization
    ELSEWHERE = "elsewhere"
    UNKNOWN_SIZE = "unknown-size"
    UNKNOWN_POLICY = "unknown-policy"
    ASSUMED_LOCAL = "assumed-local"
    VALUES_IN_CLUSTER = "values-in-cluster"


class RenderError(InputError):
    """A target does not render, although its tool works.

    Attributes:
        cause: Why it does not render.
        tool_message: The tool's own error, if a tool rejected the target.
        field: The dependency or the template, by which a baseline tells it from a similar error.
        others: The errors for the chart's other dependencies.
        can_download: Whether a missing dependency has a URL.
        templates: The template line at which Helm failed, followed by the lines that called it.
        location: The first of `templates` that is in a file of the repository.
    """

    def __init__(self, message: str, cause: Cause, tool_message: str = "") -> None:
        super().__init__(message)
        self.cause = cause
        self.tool_message = tool_message
        self.field = ""
        self.others: Sequence[RenderError] = ()
        self.can_download = True
        self.templates: list[Location] = []
        self.location: Location | None = None


class MissingAPIError(RenderError):
    """A chart renders only if Helm is told that the cluster has some APIs."""

    def __init__(self, apis: Sequence[str]) -> None:
        super().__init__(f"the chart requires {join_words(apis)}", Cause.MISSING_API)
        self.apis = apis


class ToolError(InputError):
    """A tool crashed, or cannot parse a template. Only `tool_message` quotes the tool."""

    def __init__(self, message: str, tool_message: str = "", tool: str = "Helm") -> None:
        super().__init__(message)
        self.tool_message = tool_message
        self.tool = tool


def classify_rejection(tool: str, reason: str) -> RenderError:
    """Return the error for a target that ``helm``, ``kustomize`` or ``kubectl`` has rejected."""
    if tool == "helm":
        cause = Cause.DEPENDENCY if MISSING_DEPENDENCY in reason else Cause.HELM
    elif "is not in or below" in reason:
        cause = Cause.OUTSIDE_FILE
    elif "external plugins disabled" in reason:
        cause = Cause.PLUGIN
    elif "must specify --enable-helm" in reason:
        cause = Cause.HELM_CHARTS
    else:
        cause = Cause.KUSTOMIZE
    return RenderError(f"{tool} failed: {reason}", cause, reason)


def outgrown_lock_error(lock: str) -> RenderError:
    """Return the error for a lock file that ``helm dependency build`` would refuse."""
    message = f"{lock} does not match the chart's dependencies, so Helm and Argo CD refuse it"
    error = RenderError(message, Cause.OUTGROWN_LOCK)
    error.location = Location(lock)
    return error


def exclude_hint(*paths: str) -> str:
    """Return the words that tell the user to exclude exactly some files.

    >>> exclude_hint("pod[1].yaml", "apps/db.yaml")
    'list ./pod[[]1].yaml and apps/db.yaml under exclude in .memqos.yaml'
    """
    return _list_patterns(re.sub(r"[*?\[]", r"[\g<0>]", path) for path in paths)


def _list_patterns(patterns: Iterable[str]) -> str:
    # A pattern without a slash would match that name in every directory.
    anchored = [pattern if "/" in pattern else f"./{pattern}" for pattern in patterns]
    return f"list {join_words(anchored)} under exclude in .memqos.yaml"


def skip_hint(*paths: str) -> str:
    """Return the end of the message about a file that cannot be used."""
    return f" (to skip the file, {exclude_hint(*paths)})"


def join_skip_hints(messages: Sequence[str]) -> tuple[Sequence[str], str]:
    """Take the `skip_hint` out of the messages if several have one, and return one for all."""
    pattern = re.compile(r" \(to skip the file, list (.+) under exclude in (.+)\)$")
    hints = list(filter(None, map(pattern.search, messages)))
    if len(hints) < 2:
        return messages, ""
    files = list(dict.fromkeys(hint[1] for hint in hints))
    subject = "the file" if len(files) == 1 else "these files"
    joined = f"To skip {subject}, list {join_words(files)} under exclude in {hints[0][2]}."
    return [pattern.sub("", message) for message in messages], joined


def without_excluded_file(text: str) -> str:
    """Remove the path from an `exclude_hint` for one file, to compare it with that for another."""
    return re.sub(r"\blist (?:(?! list | and ).)+? under exclude\b", "list under exclude", text)


def respell_hints(text: str, respell: Callable[[str], str], settings_file: str) -> str:
    """Adapt the hints in a text to settings in another directory, which a new file would hide."""

    def respelled(match: re.Match[str]) -> str:
        return _list_patterns(map(respell, re.split(r",? and |, ", match[1])))

    text = re.sub(r"\blist ((?:(?! list ).)+?) under exclude in \.memqos\.yaml", respelled, text)
    return text.replace(" .memqos.yaml", f" {settings_file}")


def check_output_hint(*sources: str) -> str:
    """Return the words that tell the user to check output that memqos cannot render.

    `sources` are the files to exclude then, if they would leave the result open. This is the only
    advice that may mention saving such output, which can have Secrets.
    """
    second_step = "keep that as a second step of your check"
    steps = f"{second_step}, and {exclude_hint(*sources)}" if sources else f"and {second_step}"
    return (
        f"pipe the output to the same memqos command with - as its path, {steps}. If you commit "
        "the output as a .yaml file instead, remove its Secrets first, and renew it after each "
        "change"
    )
