"""Build talosctl's commands, and recognize a machine configuration and the release in it.

Source: pkg/machinery/resources/config/machine_config.go of Talos.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from memqos.formats.fields import lookup


OOM_KIND = "OOMConfig"
DIRECTIVE = "$patch"
#: The value with which a patch removes a field.
DELETE = {DIRECTIVE: "delete"}
#: Prints a node's whole machine configuration.
GET_MACHINE_CONFIG = "talosctl -n NODE get machineconfig -o yaml"
# `factory.talos.dev/installer/0a:v1.12.3`, with or without a digest.
_INSTALLER_TAG = re.compile(r".*(?:installer|talos)[^:]*:(v1\.[0-9]+\.[0-9]+[\w.-]*)(?:@.*)?")
# A host name or an address, such as `10.0.0.1`.
_NODE_ADDRESS = re.compile(r"\w[\w.:-]*", re.ASCII)


def is_deleted(section: object) -> bool:
    """Return whether a patch removes a section or a document. Talos ignores its other keys."""
    return lookup(section, DIRECTIVE) == "delete"


def talosctl(node: str, *arguments: str) -> tuple[str, ...]:
    """Return a talosctl command for a node, whose name may be empty or hostile."""
    return ("talosctl", *(("-n", node) if _NODE_ADDRESS.fullmatch(node) else ()), *arguments)


def installer_tag(document: object) -> str:
    """Return the release in a document's installer image, such as ``v1.12.6``, or else ``""``."""
    is_unattended = lookup(document, "kind") == "UnattendedInstallConfig"
    keys = ("installer",) if is_unattended else ("machine", "install")
    image = lookup(document, *keys, "image")
    match = _INSTALLER_TAG.fullmatch(image[:999]) if isinstance(image, str) else None
    return match[1] if match else ""


def is_machine_resource(document: object) -> bool:
    """Return whether a document is a MachineConfig resource of Talos."""
    return str(lookup(document, "metadata", "type")).startswith("MachineConfig")


def active_resources(documents: Sequence[object]) -> dict[str, int]:
    """Return the index of each node's MachineConfig resource, by node.

    talosctl prints the active configuration and the one saved for the next boot. The saved one
    counts only if it is alone.
    """
    indexes: dict[str, int] = {}
    for index, document in enumerate(documents):
        if is_machine_resource(document):
            node = str(lookup(document, "node") or "")
            if node not in indexes or lookup(document, "metadata", "id") != "persistent":
                indexes[node] = index
    return indexes
