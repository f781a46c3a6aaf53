"""Give the log and the pods that a program passes the form in which a command reads them."""

from __future__ import annotations

import re

from memqos.base.arguments import require_type
from memqos.errors import InputError
from memqos.formats.api_fields import FieldValidation
from memqos.formats.journal import indent_binary_fields
from memqos.manifests.clients import as_documents
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.pod_list import encode_pod_list
from memqos.manifests.reader import Manifests, ReadOptions, read_argument


# What decoding puts in the place of a byte that is not UTF-8.
_REPLACED_BYTE = r"[\ufffd\ud800-\udfff]"


def as_log(text: str, name: str) -> str:
    """Prepare the log in the argument called `name` for `parse_log`.

    Raises:
        InputError: The log is a journal export whose binary fields may have been damaged.
    """
    require_type(text, str, name)
    text = text.removeprefix("\ufeff")  # The caller decoded the file, and `open` keeps this mark.
    if "\0" not in text:  # Every binary field has this byte in its length.
        return text
    data = text.encode("utf-8", "replace")
    indented = indent_binary_fields(data)
    # With a wrong length, a field would hide later kills, or a pod's text would pass for one.
    if indented != data and re.search(_REPLACED_BYTE, text):
        raise InputError(
            "a journal export with binary data cannot be passed as text; pass the output of "
            "'journalctl -o json'",
            source=name,
        )
    return indented.decode("utf-8", "replace")


def as_pod_list(pods: object) -> ManifestSet:
    """Read a `PodsInput`, and keep the objects that can record a kill."""
    if isinstance(pods, str) and not pods.strip():  # This is what a failed kubectl prints.
        raise InputError(
            "the input is empty; pass the output of 'kubectl get pods -A -o json'", source="pods"
        )
    options = ReadOptions(validate=FieldValidation.IGNORE, keep_pods=True)
    if not isinstance(pods, Manifests):
        return read_argument(pods, "pods", options)
    pod_list = read_argument(pods.pod_list, "pods", options)
    # Manifests of other kinds, such as Deployments, must not pass for a node without pods.
    return pod_list if pod_list.has_objects else pods.written


def pods_as_log(pods: object) -> str:
    """Return a `PodsInput` as text, in which `parse_log` finds the kills."""
    if isinstance(pods, str):
        return as_log(pods, "pods")
    if isinstance(pods, Manifests):
        return pods.pod_list
    return "".join(encode_pod_list(as_documents(pods, "pods")))
