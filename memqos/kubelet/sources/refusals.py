"""Say why a file is refused."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from memqos.base.wording import nearest
from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.api_fields import has_known_field, unknown_fields
from memqos.formats.documents import Document
from memqos.kubelet.sources.distribution_formats import RefusedSettingError
from memqos.kubelet.sources.fragment import CONFIGZ_HINT, KIND, SETTINGS_HINT
from memqos.kubelet.sources.unread import first_setting


_TOP_LEVEL_KIND: Final = rb"""(?m)^(?:kind|[{ ]{1,4}"kind"): *["']?(\w+)"""


def describe_unsupported(documents: Sequence[Document]) -> str:
    """Describe an unsupported input for an error message, without revealing its values."""
    if not documents:
        return "the file is empty"
    data = documents[0].data
    if not isinstance(data, dict):
        return "the file contains neither an object nor kubelet's flags"
    kind = data.get("kind")
    if not fields.is_field_name(kind):
        keys = ", ".join([key for key in data if fields.is_field_name(key)][:4])
        problem = "the document is an object without a kind"
        problem += f" (its keys include {keys})" if keys else ""
        # With a kind, another tool's settings would pass for kubelet's complete configuration.
        if not has_known_field(KIND, data) or any(unknown_fields(KIND, data)):
            return problem
        return (
            f"{problem}. If it configures kubelet, add 'kind: {KIND}'. If it is a patch, also "
            "name the file *.conf"
        )
    if kind == "KubeletConfig":
        return "the KubeletConfig has no spec.kubeletConfig"
    if kind == "Status" and "message" in data:
        return f"the document is an API server error: {str(data['message'])[:80]!r}"
    if kind == "PerformanceProfile":
        return (
            "a PerformanceProfile is not supported. "
            "Use the KubeletConfig that it generates, kubeletconfig/performance-NAME"
        )
    if kind == KIND:
        return "there is unexpected plain text between the documents"
    hint = f" (did you mean {KIND}?)" if nearest(str(kind), [KIND], 0.8) else ""
    return f"memqos found no kubelet configuration in an object of kind {kind!r}{hint}"


def what_to_pass(error: InputError, data: bytes) -> str:
    """Say what to pass instead of a refused file. Only a kubelet that runs serves configz."""
    if isinstance(error, RefusedSettingError):
        return SETTINGS_HINT
    is_own_format = re.findall(_TOP_LEVEL_KIND, data) == [KIND.encode()]
    if is_own_format and error.line:
        return CONFIGZ_HINT
    place = first_setting(data)
    if place is None:
        return CONFIGZ_HINT
    return f"The file mentions {place.name} on line {place.line}. {SETTINGS_HINT}"
