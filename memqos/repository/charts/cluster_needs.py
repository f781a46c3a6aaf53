"""Tell whether a chart has failed only because Helm has no cluster.

A template can require an API of the cluster, an object that it looks up there, or a value from a
Secret. None of these is a mistake in the repository.
"""

from __future__ import annotations

import re
from collections.abc import Generator, Iterable, Iterator, Sequence

from attrs import evolve

from memqos.repository.charts.chart import Chart
from memqos.repository.charts.contents import Contents
from memqos.repository.charts.helm_output import failed_lines
from memqos.repository.files.errors import MissingAPIError, RenderError
from memqos.repository.files.facts import Facts


#: An API version, with or without a kind: monitoring.coreos.com/v1/PodMonitor
API_VERSION = r"[\w.-]{1,253}(?:/[\w.-]{1,63}){0,2}"
_ASKS_FOR_API = re.compile(rf'APIVersions\.Has +"({API_VERSION})"', re.ASCII)
# batch/v1beta1 or networking.k8s.io/v1, but not gateway.networking.k8s.io/v1
_BUILT_IN_API = re.compile(r"(?:\w+|(?!autoscaling)(?:rbac\.)?\w+\.k8s\.io)(?:/|$)")
_CALLS_LOOKUP = re.compile(r'\blookup +["$.(]')
# The message in: fail "no controller", and in: required (printf "%s is not set" .name) .value
_FAILURE_MESSAGE = re.compile(r'\b(?:fail|required) +(?:\(printf +)?"((?:[^"\\]|\\.)*)"')
# What Helm does not print as it is written in such a message: %s or \n
_VERB_OR_ESCAPE = re.compile(r"[%\\].")
# Each API costs one more run of Helm.
_MAX_APIS = 30
# A template uses what it has looked up within about this many lines.
_LOOKUP_LINES = 10


def stated_apis(entries: Sequence[object]) -> tuple[str, ...]:
    """Return the APIs in a list of a release, without any text that Helm could misread."""
    return tuple(re.findall(API_VERSION, " ".join(map(str, entries)), re.ASCII))


def asked_apis(chart: Chart, facts: Facts) -> list[str]:
    """Return the APIs that the templates ask for, and that Helm was not told about."""
    texts = facts[Contents(chart)].template_texts()
    asked = {name for text in texts for name in _ASKS_FOR_API.findall(text)}
    # Helm knows those of Kubernetes itself, and their old versions would select old manifests.
    custom = (name for name in asked if not _BUILT_IN_API.match(name))
    return sorted(set(custom) - set(chart.api_versions))[:_MAX_APIS]


def missing_apis(chart: Chart, asked: list[str]) -> Generator[Chart, bool, RenderError | None]:
    """Yield the chart with some of the APIs, and be told if it renders. Return what it lacks."""
    if not (asked and (yield _with_apis(chart, asked))):
        return None
    needed = asked
    for api in asked:
        others = [name for name in needed if name != api]
        if others and (yield _with_apis(chart, others)):
            needed = others
    return MissingAPIError(needed)


def _with_apis(chart: Chart, apis: Iterable[str]) -> Chart:
    return evolve(chart, api_versions=(*chart.api_versions, *apis))


def follows_lookup(error: RenderError, chart: Chart, facts: Facts) -> bool:
    """Return whether Helm has failed at a call of ``lookup``, or after one."""
    contents = facts[Contents(chart)]
    for name, line in failed_lines(error.tool_message):
        lines = contents.text_of(name.partition("/")[2]).split("\n")[:line]
        if any(map(_CALLS_LOOKUP.search, lines[-_LOOKUP_LINES:])):
            return True
        # For "fail" or "required" in a helper, Helm names only the line of the outermost template.
        messages = _messages_after_lookup(contents.with_helpers(lines[-1:]))
        if any(_has_message(error, message) for message in messages):
            return True
    return False


def _messages_after_lookup(helpers: Iterable[str]) -> Iterator[str]:
    """Yield each message with which a helper can fail after it has called ``lookup``."""
    for text in helpers:
        if lookup := _CALLS_LOOKUP.search(text):
            yield from _FAILURE_MESSAGE.findall(text, lookup.end())


def _has_message(error: RenderError, message: str) -> bool:
    """Return whether Helm's error has all the fixed text of a message."""
    parts = [" ".join(part.split()) for part in _VERB_OR_ESCAPE.split(message)]
    return any(parts) and all(part in error.tool_message for part in parts)


def may_need_secret(error: RenderError, chart: Chart) -> bool:
    """Return whether a chart has called ``required`` or ``fail``, and lacks some of its values."""
    lacks_values = chart.installation is not None and chart.installation.lacks_values
    return lacks_values and error.tool_message.startswith("execution error at ")
