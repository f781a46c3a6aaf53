"""Decide what to do with the fields and kinds in manifests that memqos does not know.

Such input can be harmless, like a field of a newer Kubernetes version or a custom resource. It
can also be a typo that drops a memory limit or a whole workload. What looks like a typo is an
error, and the rest is recorded, so that a report can say what memqos did not check.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping
from typing import NamedTuple

from memqos.base.wording import counted, nearest
from memqos.errors import EncryptedError, FileKind, InputError
from memqos.formats.api_fields import FieldValidation, has_known_field, has_type, unknown_fields
from memqos.formats.documents import Document
from memqos.formats.fields import lookup, strings_in
from memqos.manifests.custom_resources import seems_to_create_pods
from memqos.manifests.documents.kinds import POLICY_KINDS, creates_no_pods, nearest_kind
from memqos.manifests.documents.objects import APIObject, is_manifest
from memqos.manifests.gitops import deployer_in_other_case
from memqos.manifests.pods.amounts import is_compose, resembles_resources
from memqos.reporting.advice import fix
from memqos.reporting.findings import Finding, Location, Note
from memqos.reporting.rules.manifests import NOT_CHECKED


_MAX_LISTED_FIELDS = 5
_MAX_QUOTED_CHARACTERS = 80
_KINDS_WITHOUT_RESOURCES = ("Node", "RuntimeClass")
# Part of a setting, unlike the label in "node-labels=pool=high-memory".
_MEMORY_SETTING = re.compile(
    r"""
    [mM]emory(?:[A-Z]|-manager|\.available)  # MemoryQoS, memory-manager-policy
    | reserved-?[mM]emory
    | ^memory$ | \bmemory=[\d$]              # {memory: 1Gi}, system-reserved=memory=1Gi
    """,
    re.VERBOSE,
)
# The key under which Talos, k3s, RKE2 or a saved /configz has kubelet's settings.
_KUBELET_SECTION = re.compile(r"""\b(?:kubelet|kubelet-arg\+?|kubeletconfig)["']? *:""")
_COMMENT = re.compile(r"(?<!\S)#.*")
_CONFIG_KINDS = {
    "InitConfiguration": FileKind.KUBELET_CONFIG,
    "JoinConfiguration": FileKind.KUBELET_CONFIG,
    "KubeletConfig": FileKind.KUBELET_CONFIG,
    "KubeletConfiguration": FileKind.KUBELET_CONFIG,
    "OOMConfig": FileKind.OOM_CONFIG,
}


class UnknownFields:
    """The fields that the schemas of the supported kinds do not have."""

    def __init__(self, validation: FieldValidation) -> None:
        self._validation = validation
        self._listed: list[Note] = []
        self._unlisted_count = 0

    def check(self, item: APIObject, source: str, document: Document) -> tuple[InputError, ...]:
        """Return an object's unknown fields that concern resources, and keep others for `notes`.

        Raises:
            InputError: No field of the object is known, or validation is strict and one is not.
        """
        if not has_type(item.kind):  # memqos has no schema for a custom resource.
            return ()
        if not has_known_field(item.kind, item.body):
            raise InputError(f"the object has no {item.kind} fields", path=item.path)
        if self._validation is FieldValidation.IGNORE:
            return ()
        about_resources = []
        for error in unknown_fields(item.kind, item.body, item.path):
            if self._validation is FieldValidation.STRICT:
                raise error
            path = error.path or item.path
            if _is_about_resources(item, path):
                about_resources.append(error.locate(line=document.locate(path)))
            elif len(self._listed) < _MAX_LISTED_FIELDS:
                located = error.locate(source=source, line=document.locate(path))
                self._listed.append(Note(str(located), cause="unknown field"))
            else:
                self._unlisted_count += 1
        return tuple(about_resources)

    def notes(self) -> tuple[Note, ...]:
        """Return a note for each of the first few fields, and one that counts the rest."""
        if not self._unlisted_count:
            return tuple(self._listed)
        count, noun = self._unlisted_count, "more unknown field"
        return (*self._listed, Note(f"ignored {counted(count, noun)}", skipped=(count, noun)))


def _is_about_resources(item: APIObject, path: str) -> bool:
    """Return whether a JSON path is like ``$.spec.resources.limit`` or ``$.spec.resorces``."""
    if item.kind in _KINDS_WITHOUT_RESOURCES:
        return False
    if item.kind in POLICY_KINDS:
        # Its whole spec concerns resources, and so does one that is misspelled or not indented.
        key = path.removeprefix(f"{item.path}.").partition(".")[0]
        return nearest(key.lower(), ("spec", "limits", "hard"), 0.75) is not None
    parent, _, _ = path.rpartition(".")
    return parent.endswith(".resources") or resembles_resources(path)


class KubeletObject(NamedTuple):
    """An object that configures kubelet, and where it is written."""

    body: Mapping[str, object]
    location: Location


def is_kubelet_config_without_kind(data: object) -> bool:
    """Return whether a document is a saved /configz, or a distribution's memory settings."""
    if not isinstance(data, Mapping) or "kind" in data:
        return False
    talos = [lookup(data, "machine", "kubelet", key) for key in ("extraConfig", "extraArgs")]
    rancher = [data.get(key) for key in ("kubelet-arg", "kubelet-arg+")]
    sets_memory = any(map(_MEMORY_SETTING.search, strings_in([*talos, *rancher])))
    return sets_memory or list(data) == ["kubeletconfig"]


def with_hint_for_values(error: InputError, document: Document, source: str) -> InputError:
    """Return the error for a document that the user has named, in case that has Helm values.

    Values have no fixed shape, and can even have a ``kind``. Any mapping that is not known to be
    something else can therefore be a values file.
    """
    data = document.data
    if not isinstance(data, Mapping) or isinstance(error, EncryptedError):
        return error
    is_object = is_manifest(data) or "apiVersion" in data or {"metadata", "spec"} <= data.keys()
    is_output_of_helm_install = "REVISION" in data
    if is_object or is_output_of_helm_install or is_compose([document], source):
        return error
    return InputError(
        "not a Kubernetes object; if these are Helm values, pass a directory that has both this "
        "file and its chart",
        source=error.source,
        document=error.document,
        line=document.line,
    )


def seems_to_configure_kubelet(text: str) -> bool:
    """Return whether text that cannot be parsed has a kubelet section, and a memory setting."""
    if "kubelet" not in text:  # The patterns are slow, and see every template of a chart.
        return False
    content = _COMMENT.sub("", text)
    return bool(_KUBELET_SECTION.search(content) and _MEMORY_SETTING.search(content))


class SkippedObjects:
    """The objects whose kinds memqos does not support.

    Attributes:
        unknown_kinds: The number of those that might create pods, by kind and API group.
        operator_kinds: Those of these kinds of which an object `seems_to_create_pods`.
        config_files: The files that have a node's configuration, which is not read as a manifest.
        kubelet_objects: The objects in those files that configure kubelet, by file.
    """

    def __init__(self, *, strict: bool) -> None:
        self._strict = strict
        self.unknown_kinds: Counter[str] = Counter()
        self.operator_kinds: set[str] = set()
        self.config_files: dict[str, FileKind] = {}
        self.kubelet_objects: dict[str, list[KubeletObject]] = {}

    def add(self, item: APIObject, source: str, document: Document) -> None:
        """Record that an object in the file `source` was skipped.

        Raises:
            InputError: The object is an API server error, its kind looks misspelled, or `strict`
                is set and it might create pods.
        """
        file_kind = _config_kind(item)
        if file_kind is FileKind.KUBELET_CONFIG:
            self.add_kubelet_config(item.body, source, document)
        elif file_kind:
            self.config_files[source] = file_kind
        if creates_no_pods(item.kind, item.group):
            return
        if item.kind == "Status" and "message" in item.body:
            message = str(item.body["message"])[:_MAX_QUOTED_CHARACTERS]
            raise InputError(f"the input is an API server error: {message!r}", path=item.path)
        path = f"{item.path}.kind"
        suggestion = nearest_kind(item.kind, item.group) or deployer_in_other_case(
            item.qualified_kind
        )
        # OpenShift has a Template in the core group, which is not a misspelled PodTemplate.
        if suggestion and item.kind != "Template":
            problem = f"no kind {item.kind!r} in the {item.group or 'core'} API group"
            raise InputError(f"{problem}; did you mean {suggestion}?", path=path)
        if self._strict:
            raise InputError(f"unknown kind {item.qualified_kind}", path=path)
        self.count(item)

    def count(self, item: APIObject) -> None:
        """Record that an object may create pods that memqos has not planned."""
        self.unknown_kinds[item.qualified_kind] += 1
        if item.qualified_kind not in self.operator_kinds and seems_to_create_pods(item):
            self.operator_kinds.add(item.qualified_kind)

    def add_kubelet_config(
        self, body: Mapping[str, object], source: str, document: Document
    ) -> None:
        """Record that the file `source` configures kubelet."""
        self.config_files[source] = FileKind.KUBELET_CONFIG
        template = document.template
        location = Location(template) if template else Location(source, document.line)
        self.kubelet_objects.setdefault(source, []).append(KubeletObject(body, location))


def misspelled_group(item: APIObject, subject: str, location: Location) -> Finding:
    """Return the gap for a workload or a policy in an API group that cannot exist."""
    meant = str(nearest_kind(item.kind, "")).partition(" ")[0]
    return Finding(
        rule=NOT_CHECKED,
        message=f"Kubernetes has no {item.kind} in this API group, so memqos has checked only the "
        "quantities in this object.",
        summary="an object has a misspelled API group",
        predicate="has a misspelled API group",
        advice=fix(f"Set its apiVersion to {meant}."),
        pod=subject,
        location=location,
        evidence={"reason": "unplanned-template"},  # Baselines store this word.
    )


def _config_kind(item: APIObject) -> FileKind | None:
    """Return which configuration of a node an object holds, or None if it holds none."""
    if item.kind == "ConfigMap":  # kubeadm keeps kubelet's configuration in one.
        data = item.body.get("data")
        if isinstance(data, Mapping) and "KubeletConfiguration" in str(data.get("kubelet")):
            return FileKind.KUBELET_CONFIG
    if item.kind == "NodeConfig" and item.group == "node.eks.aws":
        return FileKind.KUBELET_CONFIG
    return _CONFIG_KINDS.get(item.kind)
