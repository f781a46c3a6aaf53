"""Take apart the name of what a finding is about.

The name is stored as text, because baselines, ignore rules and JSON reports contain it::

    Pod/shop/web-0                                        an object
    Deployment/shop/web#2                                 the second replica of a template
    Deployment/shop/web@prod/web.yaml                     one of several definitions of an object
    HelmRelease.helm.toolkit.fluxcd.io/shop/web@apps      a kind with its API group
    Pod/web-0                                             a pod whose namespace the input lacks
    charts/web/values.yaml                                a file, a chart or a pod's UID

Only the capital letter tells a kind from a directory, so ``Apps/shop/web`` is read as an object.
"""

from __future__ import annotations

import re
from typing import NamedTuple


# Matches "Deployment/shop/web#2" and "Pod/web-0".
_OBJECT = re.compile(
    r"(?P<kind>[A-Z][\w.-]*)/(?:(?P<namespace>[^/]*)/)?(?P<name>[^#]*)(?:#(?P<replica>.*))?",
    re.DOTALL,
)


class Subject(NamedTuple):
    """The parts of a `Finding.pod` or a `Pod.path`. ``str`` joins them to the same text again.

    Attributes:
        kind: None if the subject is no object. Its path or UID is then the `name`.
        namespace: None if the text has none.
        name: The name of the object, without the parts below.
        replica: The number after ``#``, which tells apart the pods that share a name.
        definition: The file, target or release that defines the object, if the text says so. The
            name of a release has an ``@`` of its own.
    """

    kind: str | None
    namespace: str | None
    name: str
    replica: str | None = None
    definition: str | None = None

    @classmethod
    def parse(cls, text: str) -> Subject:
        """Take any text apart.

        >>> Subject.parse("Deployment/shop/web#2@prod")
        Subject(kind='Deployment', namespace='shop', name='web', replica='2', definition='prod')
        """
        path, separator, rest = text.partition("@")
        definition = rest if separator else None
        if match := _OBJECT.fullmatch(path):
            return cls(**match.groupdict(), definition=definition)
        return cls(kind=None, namespace=None, name=path, definition=definition)

    def __str__(self) -> str:
        """Return the text that was parsed."""
        return self._with_definition(self.object_path)

    @property
    def is_pod(self) -> bool:
        """Whether the subject is a Pod, and not a template or a file."""
        return self.kind == "Pod"

    @property
    def has_api_group(self) -> bool:
        """Whether the kind is written with its group, as in ``Application.argoproj.io``."""
        return "." in (self.kind or "")

    @property
    def is_namespaced_object(self) -> bool:
        """Whether the `object_path` has exactly a kind, a namespace and a name."""
        return bool(self.namespace and self.name) and "/" not in self.name

    @property
    def namespaced_name(self) -> str:
        """The form ``shop/web#2``."""
        name = self.name if self.replica is None else f"{self.name}#{self.replica}"
        return name if self.namespace is None else f"{self.namespace}/{name}"

    @property
    def object_path(self) -> str:
        """The form ``Deployment/shop/web#2``, which all definitions of an object share."""
        name = self.namespaced_name
        return name if self.kind is None else f"{self.kind}/{name}"

    @property
    def defining_path(self) -> str:
        """The file or directory in the `definition`, or an empty string."""
        return (self.definition or "").rpartition("@")[2].partition(":")[0]

    @property
    def without_kind(self) -> str:
        """The form ``shop/web#2@prod``."""
        return self._with_definition(self.namespaced_name)

    @property
    def label(self) -> str:
        """The name for a screen about running pods, where the kind ``Pod`` goes without saying."""
        return self.without_kind if self.is_pod else str(self)

    def without_file(self, file: str) -> str:
        """Return the text without a last ``@file``, which the location of a finding shows too."""
        return str(self).removesuffix(f"@{file}")

    def _with_definition(self, path: str) -> str:
        return path if self.definition is None else f"{path}@{self.definition}"
