"""Extract kubelet settings from the objects of Kubernetes distributions and cluster tools.

Each format keeps its settings at a fixed path. Its extractor is in `_BY_KIND`, or in `_BY_KEY` if
its documents have no ``kind``. The list of formats is closed; see CONTRIBUTING.md.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final, Optional

from attrs import evolve, frozen

from memqos.base.distributions import EKS, K0S_PRESETS, OPENSHIFT, TALOS, recognize_config
from memqos.base.quantity import NANO, bytes_quantity, nearest_quantity
from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.api_fields import require_known, unknown_fields
from memqos.formats.documents import parse_documents
from memqos.kubelet.config import require_kubelet_fields
from memqos.kubelet.reservations import TALOS_MEMORY, TALOS_RESERVED
from memqos.kubelet.sources.arguments import (
    config_paths,
    group_literal_flags,
    list_flags,
    root_dir_flag,
)
from memqos.kubelet.sources.flags import FlagError, parse_flags
from memqos.kubelet.sources.fragment import (
    API_VERSION,
    KIND,
    NO_THRESHOLD_NOTE,
    TALOS_CONFLICT,
    ConfigFragment,
)
from memqos.kubelet.sources.merging import reserialize
from memqos.kubelet.sources.shell_words import split_words
from memqos.kubelet.sources.talos_patch import DELETE, DIRECTIVE, TalosPatchError, has_directive
from memqos.kubelet.sources.unread import settings_in_data


#: EKS calculates kubeReserved from the instance type, and merges evictionHard with its own.
EKS_RESERVATIONS: Final = ("kubeReserved", "evictionHard")
#: Source: ``validateUserKubeletConfig`` in the Machine Config Operator.
_OPENSHIFT_GATES_NOTE: Final = (
    "OpenShift will not apply a KubeletConfig that has featureGates. Move them to "
    f"{OPENSHIFT.place_of('featureGates')}"
)
_K0S_NOTE: Final = (
    "for fields that the worker profile does not set, this result assumes the kubeReservedCgroup "
    "that k0s presets, and otherwise kubelet's defaults"
)
#: Files and units that can replace the configuration of kubelet, such as kubelet.service,
#: /etc/kubernetes/kubelet.conf and /etc/node-sizing.env.
_KUBELET_PATH: Final = r"kubelet|kubeadm[\w-]{0,20}\.ya?ml|node-sizing"
#: Files that can have "kubelet" in their path without configuring it: kernel parameters in
#: /etc/sysctl.d, and the credentials for image registries in /var/lib/kubelet/config.json.
_UNRELATED_PATH: Final = r"/etc/sysctl\.d/[\w.-]*|/var/lib/kubelet/config\.json"
#: A line of user data that brings in content that memqos cannot see, or may replace that
#: configuration. An edit in place shows which settings it changes.
_OPAQUE_USER_DATA: Final = r"""(?mx)
    # Remote or encoded content, such as [settings.bootstrap-containers.a] of Bottlerocket
    \#include | bootstrap-containers | Content-Transfer-Encoding:\ *base64
    # A file that cloud-init writes: {path: /etc/sysconfig/kubelet, encoding: b64, ...}
    | path:\ *\S{0,200}kubelet
    # Any use of a file such as kubelet/config.json, except in a comment or an edit in place
    | ^(?![ ]*\#|.*\b(?:jq|yq|sed)\b) .* kubelet(?:[/-]config\.(?:json|ya?ml)|\.conf\.d)
    # aws s3 cp s3://bucket/flags /etc/default/kubelet
    | ^[ -]*(?:sudo\ )?(?:aws\ s3\ cp|cp|mv|curl|wget)\ .*
      (?:(?:default|sysconfig)/kubelet | kubelet\.service\.d/(?!10-kubeadm))
"""
#: The ``GROUP/KIND`` of objects that configure kubelet, and so cannot be skipped as unrelated.
#: An example is kops.k8s.io/InstanceGroup.
_UNSUPPORTED_KINDS: Final = (
    r"(?:kops|kops\.k8s\.io|provisioning\.cattle\.io)/Cluster|k0sctl\.k0sproject\.io/.*"
    r"|[^/]*/(?:InstanceGroup|(?:RKE2|KThrees|EKS)(?:Config|ControlPlane)(?:Template)?)"
)
#: The objects of kind and Cluster API, which often share a file with a supported document.
#: An example is kind.x-k8s.io/Cluster.
_FOREIGN_KINDS: Final = r"kind\.x-k8s\.io/.*|[^/]*/Kubeadm(?:Config|ControlPlane)(?:Template)?"
#: The top-level keys of MicroShift and RKE.
_FOREIGN_KEYS: Final = ("kubelet", "services")


class RefusedSettingError(InputError):
    """A setting is in a part of the file that cannot be skipped. The message names it."""


@frozen
class Field:
    """A value in a document, with its position for error messages.

    Attributes:
        value: Plain data; None if the field is absent.
        path: Its JSON path.
        locate: Returns the line number of a JSON path.
        is_embedded: The document is a string inside another document.
    """

    value: Any
    path: str = "$"
    locate: Callable[[str], int | None] = lambda _path: None
    is_embedded: bool = False

    @property
    def group(self) -> str:
        """The API group of an object."""
        return str(self.value.get("apiVersion")).partition("/")[0]

    def get(self, *keys: str) -> Field:
        """Return a nested field, which may be absent."""
        value, path = self.value, self.path
        for key in keys:
            if isinstance(value, str):
                fields.require_literal(value, path)
            value = value.get(key) if isinstance(value, dict) else None
            path = fields.member(path, key)
        return evolve(self, value=value, path=path)

    def elements(self) -> list[Field]:
        """Return the elements of a list; an absent list is empty."""
        return [
            evolve(self, value=value, path=f"{self.path}[{index}]")
            for index, value in enumerate(fields.items(self.value, self.path))
        ]

    def documents(self) -> list[Field]:
        """Parse a string that holds YAML or JSON documents."""
        if self.is_embedded:
            raise InputError(
                "a document that is embedded in a string cannot contain another embedded document",
                path=self.path,
            )
        data = fields.string(self.value, self.path).encode("utf-8", "replace")
        try:
            documents = parse_documents(data, "")
        except InputError as error:
            raise InputError(error.message, path=self.path) from None
        return [evolve(self, value=document.data, is_embedded=True) for document in documents]


Extractor = Callable[[Field], Optional[ConfigFragment]]


def extract(documents: Sequence[Field]) -> Iterator[tuple[Field, ConfigFragment]]:
    """Yield each document of a file that is related to kubelet, with its kubelet settings.

    Raises:
        InputError: The settings are invalid, differ between node pools, or may be overridden.
    """
    # Talos' KubeletConfig is not in the tables, because it needs a second document: the machine
    # configuration, whose type decides the default reservation.
    machine = None
    if any(map(_is_talos_kubelet_config, documents)):
        machine = next(filter(_is_talos_machine_config, documents), None)
    for document in documents:
        try:
            if _is_talos_kubelet_config(document):
                yield document, _talos_kubelet_config(document, machine or Field(None))
            elif document is not machine and (config := _extract_one(document)) is not None:
                yield document, config
        except InputError as error:
            raise error.locate(line=document.locate(error.path or "$")) from None


def is_foreign(document: Field) -> bool:
    """Return whether an object is unsupported, but can be skipped if it names no setting."""
    body = document.value
    if "kind" in body:
        return bool(re.fullmatch(_FOREIGN_KINDS, f"{document.group}/{body['kind']}"))
    return body.keys().isdisjoint(_BY_KEY) and not body.keys().isdisjoint(_FOREIGN_KEYS)


def _extract_one(document: Field) -> ConfigFragment | None:
    if not isinstance(document.value, dict):
        return None
    if is_foreign(document):
        _reject_settings(document, "in a format that memqos does not support")
    kind = document.value.get("kind")
    if isinstance(kind, str):
        if re.fullmatch(_UNSUPPORTED_KINDS, f"{document.group}/{kind}"):
            raise InputError(f"this tool's objects of kind {kind!r} are not supported")
        extractor = _BY_KIND.get(kind)
    else:
        extractor = next((_BY_KEY[key] for key in _BY_KEY if key in document.value), None)
    return None if extractor is None else extractor(document)


def require_one_pool(pools: Sequence[ConfigFragment]) -> ConfigFragment:
    """Return the configuration that all node pools share; raise InputError if they differ."""
    if any(pool.document() != pools[0].document() for pool in pools):
        raise InputError(
            f"{len(pools)} node pools have different kubelet settings. Pass one pool at a time"
        )
    return pools[0]


def parse_rancher_arguments(arguments: object) -> ConfigFragment:
    """Parse the ``kubelet-arg`` list of k3s and RKE2."""
    values = list_flags(arguments)
    flags = parse_flags(values)
    files = config_paths(values)
    return ConfigFragment(
        flags=flags,
        flags_setting="kubelet-arg",
        defaults={
            "evictionHard": {"imagefs.available": "5%", "nodefs.available": "5%"},
            "failSwapOn": False,
        },
        notes=(NO_THRESHOLD_NOTE,),
        referenced_files=files,
        root_dir=root_dir_flag(values),
        # A list with reserved-memory is taken to hold the other reservations too.
        is_partial=bool(files) or "reservedMemory" not in flags,
    )


def _config(field: Field, **attributes: Any) -> ConfigFragment:
    """Build a `ConfigFragment` from an object with KubeletConfiguration fields."""
    body = fields.mapping(field.value, field.path)
    if body.get("kind", KIND) != KIND:
        raise InputError(f"the kind must be {KIND}", path=f"{field.path}.kind")
    require_kubelet_fields(body, field.path)
    return _unchecked_config(field, **attributes)


def _unchecked_config(field: Field, **attributes: Any) -> ConfigFragment:
    return ConfigFragment(
        fields=fields.mapping(field.value, field.path),
        # Without the indexes, because all node pools of a file must have the same settings.
        fields_setting=re.sub(r"\[[0-9]+\]", "[]", field.path.removeprefix("$")),
        locate=lambda path: field.locate(field.path + path.removeprefix("$")),
        **attributes,
    )


def _flags(field: Field, setting: str | None = None) -> ConfigFragment:
    values = list_flags(field.value)
    return ConfigFragment(
        flags=parse_flags(values),
        flags_setting=setting,
        referenced_files=config_paths(values),
        root_dir=root_dir_flag(values),
        is_partial=True,
    )


def _node_pool(tool: str, *pools: ConfigFragment) -> ConfigFragment:
    """Return the kubelet configuration that all node pools share.

    The result is marked as partial, because kubelet may have settings that the input omits.
    """
    pool = require_one_pool(pools)
    note = f"this result assumes kubelet's defaults for fields that the {tool} does not set"
    notes = (*pool.notes, note)
    return evolve(pool, fields=pool.fields or {}, notes=notes, is_partial=True, is_pool=True)


def _eks_node_pool(tool: str, *pools: ConfigFragment) -> ConfigFragment:
    return evolve(_node_pool(tool, *pools), added_reservations=EKS_RESERVATIONS)


def _unknown_field_notes(type_name: str, field: Field) -> list[str]:
    """Report unknown fields in the objects that enclose the kubelet settings."""
    require_known(type_name, fields.mapping(field.value, field.path), field.path)
    return [str(error) for error in unknown_fields(type_name, field.value, field.path)]


def _opaque_error(field: Field) -> InputError:
    message = "memqos cannot tell what this field does, and it may override the kubelet settings"
    return InputError(message, path=field.path)


def _reject_opaque(field: Field) -> None:
    if field.value:
        raise _opaque_error(field)


def _reject_kubelet_files(files: Field, key: str = "path") -> None:
    for file in files.elements():
        if re.search(_KUBELET_PATH, re.sub(_UNRELATED_PATH, "", str(file.get(key).value))):
            raise _opaque_error(file)


def _reject_settings(field: Field, place: str) -> None:
    if named := settings_in_data(field.value, field.locate, field.path):
        path = None if field.path == "$" else field.path
        raise RefusedSettingError(f"{named[0].name} is set {place}", line=named[0].line, path=path)


def _check_user_data(owner: Field, *keys: str) -> None:
    """Raise InputError if user data names a setting. It may override even one that was read."""
    for field in map(owner.get, keys):
        scripts = field.value if isinstance(field.value, list) else [field.value]
        text = "\n".join(map(str, scripts))
        hint = " (its NodeConfig can be passed by itself)" if "NodeConfig" in text else ""
        _reject_settings(field, f"in user data, which memqos does not read{hint}")
        if re.search(_OPAQUE_USER_DATA, re.sub(_UNRELATED_PATH, "", text)):
            raise _opaque_error(field)


def _kubelet_configuration(document: Field) -> ConfigFragment:
    version = document.get("apiVersion")
    if version.value not in (None, API_VERSION):
        raise InputError(f"the API version must be {API_VERSION}", path=version.path)
    return _config(document, added_reservations=openshift_reservations(document.value))


def openshift_reservations(config: Mapping[str, object]) -> tuple[str, ...]:
    """Return the reservations that a flag or a drop-in adds, if this is OpenShift's file."""
    return ("systemReserved",) if recognize_config(config) == OPENSHIFT else ()


def _configz(document: Field) -> ConfigFragment | None:
    config = document.get("kubeletconfig")
    return _served_config(config) if config.value else None


def _served_config(config: Field) -> ConfigFragment:
    return _config(config, shows_defaults=True)


def _kubeadm(document: Field) -> ConfigFragment | None:
    _reject_opaque(document.get("patches"))
    arguments = document.get("nodeRegistration", "kubeletExtraArgs")
    return None if arguments.value is None else _flags(arguments, "kubeletExtraArgs")


def _kubeadm_join(document: Field) -> ConfigFragment | None:
    # A joining node downloads the cluster's KubeletConfiguration.
    config = _kubeadm(document)
    return config and evolve(config, extends_file=True)


def _openshift(document: Field) -> ConfigFragment | None:
    config = document.get("spec", "kubeletConfig")
    if not config.value:
        return None
    # OpenShift sets systemReserved by default, or by node size with autoSizingReserved.
    pool = _config(config, added_reservations=("systemReserved",), distribution=OPENSHIFT)
    if config.get("featureGates").value:
        pool = evolve(pool, notes=(_OPENSHIFT_GATES_NOTE,))
    return _node_pool("KubeletConfig", reserialize(pool))


def _openshift_machine_config(document: Field) -> None:
    """Raise InputError if a MachineConfig modifies kubelet's files or units."""
    ignition = document.get("spec", "config")
    _reject_kubelet_files(ignition.get("storage", "files"))
    _reject_kubelet_files(ignition.get("systemd", "units"), "name")


def _eks_node_config(document: Field) -> ConfigFragment | None:
    kubelet = document.get("spec", "kubelet")
    if not kubelet.value:
        return None
    notes = tuple(_unknown_field_notes("NodeConfig.spec.kubelet", kubelet))
    # nodeadm joins the flags with spaces, so one element can hold several.
    arguments = kubelet.get("flags")
    words = split_words(" ".join(fields.strings(arguments.value, arguments.path)))
    flags = parse_flags(group_literal_flags(words))
    config = _config(kubelet.get("config"), flags=flags, notes=notes, is_partial=True)
    return evolve(config, added_reservations=EKS_RESERVATIONS, distribution=EKS, is_pool=True)


def _karpenter_node_class(document: Field) -> ConfigFragment:
    _check_user_data(document.get("spec"), "userData")
    config = _config(document.get("spec", "kubelet"), has_own_types=True)
    return _eks_node_pool("EC2NodeClass", config)


def _karpenter_node_pool(document: Field) -> ConfigFragment:
    config = _config(document.get("spec", "template", "spec", "kubelet"), has_own_types=True)
    return _eks_node_pool("NodePool", config)


def _eksctl(document: Field) -> ConfigFragment | None:
    pools = []
    for key in ("nodeGroups", "managedNodeGroups"):
        for group in document.get(key).elements():
            _reject_opaque(group.get("launchTemplate"))
            _check_user_data(
                group, "overrideBootstrapCommand", "preBootstrapCommands", "bottlerocket"
            )
            pools.append(_config(group.get("kubeletExtraConfig")))
    return _eks_node_pool("node group", *pools) if pools else None


def _k0s(document: Field) -> ConfigFragment | None:
    profiles = document.get("spec", "workerProfiles").elements()
    pools = [reserialize(_config(profile.get("values"))) for profile in profiles]
    if not pools:
        return None
    pool = _node_pool("worker profile", *pools)
    # With defaults, a profile without values would count as a kubelet configuration.
    defaults = K0S_PRESETS if pool.fields else {}
    return evolve(pool, defaults=defaults, notes=(_K0S_NOTE,), is_k0s=True)


def _k3s(document: Field) -> ConfigFragment | None:
    arguments: list[object] = []
    lists = [document.get("kubelet-arg"), document.get("kubelet-arg+")]
    if all(field.value is None for field in lists):
        return None
    for field in lists:
        if isinstance(field.value, dict):
            raise InputError(
                "the value must be a list of NAME=VALUE, not an object", path=field.path
            )
        if field.value:
            arguments += field.value if isinstance(field.value, list) else [field.value]
    config = parse_rancher_arguments(arguments)
    if lists[0].value is None:  # a drop-in, which appends to the list of another file
        return evolve(config, is_partial=True)
    return evolve(config, is_pool=True)


def _cluster_config(document: Field) -> ConfigFragment | None:
    """Extract kubelet settings from a ``ClusterConfig``, a kind that several tools use."""
    return _eksctl(document) or _k0s(document)


def _is_talos_machine_config(document: Field) -> bool:
    body = document.value
    return isinstance(body, dict) and "machine" in body and "kind" not in body


def _is_talos_kubelet_config(document: Field) -> bool:
    """Return whether this is the KubeletConfig of Talos. OpenShift has the same kind."""
    header = [fields.lookup(document.value, key) for key in ("apiVersion", "kind")]
    return header == ["v1alpha1", "KubeletConfig"]


def _talos_machine_config(document: Field) -> ConfigFragment | None:
    kubelet = document.get("machine", "kubelet")
    if document.get("version").value != "v1alpha1" and kubelet.value is None:
        return None
    _reject_directives(kubelet, "extraConfig")
    notes = _unknown_field_notes("machine.kubelet", kubelet)
    config = _talos(document, kubelet.get("extraConfig"), kubelet.get("extraArgs"), notes)
    sections = () if kubelet.value is None else ("machine.kubelet",)
    return evolve(config, talos_sections=frozenset(sections))


def _talos_kubelet_config(document: Field, machine: Field) -> ConfigFragment:
    """Read the document that replaces ``machine.kubelet`` since Talos 1.14.

    Source: ``KubeletConfigV1Alpha1`` in pkg/machinery/config/types/k8s/kubelet.go of Talos.
    """
    if machine.get("machine", "kubelet").value not in (None, DELETE):
        raise InputError(TALOS_CONFLICT)
    _reject_directives(document, "config")
    notes = _unknown_field_notes("Talos KubeletConfig", document)
    config = _talos(machine, document.get("config"), document.get("extraArgs"), notes)
    return evolve(config, talos_sections=frozenset({"KubeletConfig"}))


def _reject_directives(section: Field, settings_key: str) -> None:
    """Raise TalosPatchError for a ``$patch`` that does more than delete a kubelet field."""
    if (
        section.get(DIRECTIVE).value
        or has_directive(section.get("extraArgs").value)
        or has_directive(section.get(settings_key).value, allows_delete=True)
    ):
        raise TalosPatchError(f"uses {DIRECTIVE} other than to delete a field of {settings_key}")


def unrelated_talos_patch(documents: Sequence[Field]) -> ConfigFragment | None:
    """Return a Talos patch that has no kubelet section, or None if the documents are not one."""
    if not documents or not all(
        item.get("apiVersion").value == "v1alpha1"
        or item.value.keys() <= {"version", "machine", "cluster", "debug"}
        for item in documents
    ):
        return None
    for item in documents:
        _reject_settings(item, "outside the kubelet section of a Talos patch")
    absent = Field(None)
    return _talos(next(filter(_is_talos_machine_config, documents), absent), absent, absent, [])


def _talos(document: Field, settings: Field, arguments: Field, notes: list[str]) -> ConfigFragment:
    """Add the defaults of Talos for the machine in `document` to kubelet's settings.

    Source: ``NewKubeletConfiguration`` in controllers/k8s/kubelet_spec.go of Talos.
    """
    _check_extra_args(arguments)
    machine_type = document.get("machine", "type").value
    config = _unchecked_config(
        settings,
        talos_settings=fields.mapping(settings.value, settings.path),
        flags=_flags(arguments).flags,
        defaults={"failSwapOn": False, "systemReserved": TALOS_RESERVED},
        notes=tuple(notes),
        # Some patches repeat the version.
        is_partial=document.get("version").value != "v1alpha1" or not machine_type,
    )
    if machine_type:
        is_control_plane = machine_type in ("controlplane", "init")
        reserved = TALOS_MEMORY["controlplane" if is_control_plane else "worker"]
        defaults = {**config.defaults, "systemReserved": {**TALOS_RESERVED, "memory": reserved}}
        config = evolve(config, defaults=defaults)
    elif not settings.get("systemReserved").value:  # a patch fits either type
        config = evolve(config, added_reservations=("systemReserved",))
    return evolve(reserialize(config), distribution=TALOS, is_pool=not config.is_partial)


def _check_extra_args(extra_args: Field) -> None:
    """Raise FlagError unless Talos' ``extraArgs`` is a map whose keys have no leading dash.

    Source: ``Args`` in pkg/argsbuilder of Talos, which puts two dashes before every key.
    """
    if extra_args.value is None:
        return
    if not isinstance(extra_args.value, dict):
        raise FlagError(
            "Talos will reject this value, because it is not a map. Write each flag as "
            "'NAME: VALUE', without leading dashes",
            path=extra_args.path,
        )
    for key in map(str, extra_args.value):
        if key.startswith("-"):
            # A key that is more than a name can hold a secret.
            place = extra_args.get(key) if fields.is_field_name(key) else extra_args
            raise FlagError(
                "Talos adds two dashes to each key, so kubelet will reject this flag. "
                "Remove the leading dashes",
                path=place.path,
            )


def _talos_workload_resources(document: Field) -> ConfigFragment:
    """Read the document from which Talos 1.15 derives the memory in ``systemReserved``.

    With a limit for kubepods, that depends on the machine's memory, and so is unknown.
    Source: "Workload Memory Limits" in the documentation of Talos 1.15.
    """
    sections = [document.get(name).value for name in ("reserved", "kubepods")]
    if document.get(DIRECTIVE).value or has_directive(sections):
        raise TalosPatchError(f"uses {DIRECTIVE} in a WorkloadResourceConfig")
    config = ConfigFragment(is_partial=True, distribution=TALOS, has_workload_resources=True)
    if document.get("kubepods", "memory").value not in (None, {}):
        return evolve(config, added_reservations=("systemReserved",), has_kubepods_limit=True)
    memory = document.get("reserved", "memory")
    return evolve(config, talos_reservation=None if memory.value is None else _talos_size(memory))


def _talos_size(field: Field) -> str:
    """Convert a size in Talos' notation, such as ``2GiB`` or ``500 mb``, to a quantity."""
    text = str(field.value)
    size = fields.quantity(nearest_quantity(text) or field.value, field.path).nanos // NANO
    if size <= 0 or "-" in text:
        raise InputError("expected a positive size, such as 2GiB", path=field.path)
    return str(bytes_quantity(size))


def _talos_resource(document: Field) -> ConfigFragment | None:
    """Extract kubelet settings from ``talosctl get kubeletspec``."""
    if isinstance(document.get("metadata").value, str):
        return None  # This is an unrelated document, since the metadata of a resource is a map.
    spec = document.get("spec")
    if isinstance(spec.value, dict) and spec.get("config", "kind").value == KIND:
        config = _config(spec.get("config"), flags=_flags(spec.get("args")).flags)
        return evolve(config, distribution=TALOS)
    return None


_BY_KIND: Final[Mapping[str, Extractor]] = {
    KIND: _kubelet_configuration,
    "InitConfiguration": _kubeadm,
    "JoinConfiguration": _kubeadm_join,
    "KubeletConfig": _openshift,
    "MachineConfig": _openshift_machine_config,
    "NodeConfig": _eks_node_config,
    "EC2NodeClass": _karpenter_node_class,
    "NodePool": _karpenter_node_pool,
    "ClusterConfig": _cluster_config,
    "WorkloadResourceConfig": _talos_workload_resources,
}

#: The first key in this table that a document has selects its extractor.
_BY_KEY: Final[Mapping[str, Extractor]] = {
    "kubeletconfig": _configz,
    "enableServer": _served_config,  # configz after `jq .kubeletconfig`
    "machine": _talos_machine_config,
    "kubelet-arg": _k3s,
    "kubelet-arg+": _k3s,
    "nodeGroups": _eksctl,
    "metadata": _talos_resource,
}
