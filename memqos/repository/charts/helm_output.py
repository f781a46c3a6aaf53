"""Trace the output and the errors of Helm to the files of a chart.

Helm names a template after its chart, as in ``app/templates/db.yaml``, wherever the chart's
directory is. A template can forge such a name, so only one of the chart's own `files` counts.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterator
from itertools import groupby

from attrs import evolve

from memqos.base._util import parse_int
from memqos.formats.documents import Document, iterate_output
from memqos.manifests.documents.repeated_keys import require_unique_fields
from memqos.reporting.findings import Location
from memqos.repository.charts.chart import Chart
from memqos.repository.files.errors import RenderError, ToolError


#: Helm starts each document with the lines "---" and "# Source: shop/templates/web.yaml".
SEPARATOR = b"\n---\n# Source: "
# The line "kind: Pod" of an object itself, and not that of a reference in it.
_KIND_LINE = re.compile(rb"\nkind: .*")
# Captures web in "name: web" and in '"namespace": "web"', but not in "example.com/name: web".
_NAME = re.compile(rb"""[\s{,"]name(?:space)?"?: *["']?([\w.-]+)""")

#: A template for the copy of each subchart. If Helm renders it, `helm_documents` names the
#: subchart's Chart.yaml as a source, which shows that the subchart needs no rendering of its own.
MARKER_FILE = "templates/memqos-marker.yaml"
MARKER = "# Source: chart/{file}\napiVersion: v1\nkind: ConfigMap\n"
# In the output, a marker has Helm's name for the subchart, which can be an alias, and then its
# directory. This captures "app/charts/orders" and "chart/charts/db" from those two comments.
_RENDERED_MARKER = re.compile(
    rb"\n# Source: (.+)/templates/memqos-marker\.yaml\n# Source: (chart/.+)/Chart\.yaml\n"
)
# The subchart at the start of a template's name: app/charts/orders
_SUBCHART_PREFIX = re.compile(r"^[^/]+(?:/charts/[^/]+)+")

#: Helm prints: parse error at (app/templates/db.yaml:1): function "nope" not defined
#: Only at the start: an error in a value that a template passes to tpl is nested in another.
PARSE_ERROR = re.compile(r"parse error at \((.+?):(\d+)\): (.*)")
# For "required" or "fail", Helm prints: execution error at (app/templates/db.yaml:1:3): set a host
# The chart chooses the text after the location, so no other location in it is trusted.
_CHART_ERROR = re.compile(r"^execution error at \((.+?):([0-9]{1,9})\b")
# Other errors have this for each call, from the outermost template inward:
#   app/templates/db.yaml:1:10 executing "app/templates/db.yaml" at <.Values.a.b>:
_TEMPLATE_CALL = re.compile(r"(\S+):([0-9]{1,9}):[0-9]+:? executing ")
# The name of a template in a subchart: app/charts/db/templates/db.yaml
_SUBCHART_TEMPLATE = re.compile(r"[^/]+/(charts(?:/\w[\w.-]*)+)")


def in_fixed_order(output: bytes) -> bytes:
    """Sort the objects of one template and kind by the names in them.

    Helm sorts only by kind and template. One that ranges over ``keys`` prints its objects in
    another order each time.
    """
    start, *documents = (b"\n" + output.removesuffix(b"\n")).split(SEPARATOR)
    groups = groupby(documents, lambda text: (text.partition(b"\n")[0], _KIND_LINE.findall(text)))
    ordered = []
    for _, group in groups:
        texts = list(group)
        # sorted() would also search a lone document, which can be a definition of a megabyte.
        ordered += sorted(texts, key=_NAME.findall) if len(texts) > 1 else texts
    return SEPARATOR.join([start, *ordered]).removeprefix(b"\n") + b"\n"


def helm_documents(
    output: bytes, chart: Chart, files: Container[str], fallback: str
) -> Iterator[Document]:
    """Parse the output. `Document.template` is the path of the source file, or else `fallback`.

    For each subchart that Helm rendered, one document has its ``Chart.yaml`` as the source.
    """
    template = fallback
    directories = {
        name.decode("utf-8", "replace"): path.decode("utf-8", "replace")
        for name, path in _RENDERED_MARKER.findall(output)
    }
    for parsed in iterate_output(output, "helm", allow_repeated_keys=True):
        if parsed.template:
            name = _SUBCHART_PREFIX.sub(
                lambda match: directories.get(match[0], match[0]), parsed.template
            )
            template = _find_template(name, chart, files) or fallback
        document = evolve(parsed, template=template)
        require_unique_fields(document)
        yield document


def locate_error(error: RenderError, chart: Chart, files: Container[str]) -> None:
    """Set the error's `templates`, `location` and `field` from Helm's message."""
    for name, line in failed_lines(error.tool_message):
        error.field = name.partition("/")[2]
        if file := _find_template(name, chart, files):
            error.location = error.location or Location(file, line)
        elif subchart := _SUBCHART_TEMPLATE.fullmatch(name):  # packaged or renamed
            file = chart.path_of(subchart[1])
        else:
            continue
        error.templates.append(Location(file, line))


def failed_lines(message: str) -> list[tuple[str, int]]:
    """Return Helm's name of the template that has failed with its line, and then its callers."""
    calls = _CHART_ERROR.findall(message) or _TEMPLATE_CALL.findall(message)
    return [(name, parse_int(line)) for name, line in dict.fromkeys(reversed(calls))]


def parse_error(
    match: re.Match[str], chart: Chart, files: Container[str], helm_version: str
) -> ToolError:
    """Describe a `PARSE_ERROR`. Its cause can be a function that only a later Helm defines."""
    template, line, problem = match.groups()
    file = _find_template(template, chart, files) or template  # as for a packaged subchart
    return ToolError(f"Helm {helm_version} cannot parse {file}:{line}", problem)


def _find_template(name: str, chart: Chart, files: Container[str]) -> str | None:
    _chart_name, _, relative = name.partition("/")
    return chart.path_of(relative) if relative in files else None
