"""Tell the template of a manifest from a manifest that is broken."""

from __future__ import annotations

import re

from memqos.errors import (
    MemqosError,
    TemplateError,
    YAMLKeyError,
    YAMLSyntaxError,
)
from memqos.formats.text_stream import without_quoted_text


# An action or a variable in Go template, Jinja, ERB, Terraform or shell syntax, as in
# "{{ .Values.name }}", "{% if a %}", "<%= name %>", "${name}", or a line that starts with "$NAME".
_ACTION = rb"\{[{%#]|<%|[%$]\{|^[ \t]*\$\w"
_ACTION_STARTS_LINE = rb"(?m)^(?:\{[{%#]|<%|[%$]\{)"


def has_template_syntax(content: bytes) -> bool:
    """Return whether text has an action or a variable of a template language."""
    return re.search(_ACTION, content, re.MULTILINE) is not None


def is_template_error(error: MemqosError, content: bytes = b"") -> bool:
    """Return whether an error is due to template syntax, given the content of its file.

    A broken manifest can have ``{{`` in a string, as alerting rules do. An action therefore counts
    only at the error and outside quotes, or at the start of a line, where no string continues.
    """
    if not isinstance(error, (YAMLSyntaxError, YAMLKeyError)):
        return isinstance(error, TemplateError)
    # The parser can notice the problem only on the next line that has content.
    lines = (line.strip() for line in content.split(b"\n")[: error.line or 0])
    nearest = [line for line in lines if line and not line.startswith(b"#")][-2:]
    unquoted = without_quoted_text(b"\n".join(nearest).decode("utf-8", "replace"))
    is_at_error = has_template_syntax(unquoted.encode())
    return is_at_error or re.search(_ACTION_STARTS_LINE, content) is not None
