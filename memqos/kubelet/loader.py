"""What a kubelet is configured to do, from any of the forms in which people hold it.

Beside kubelet's own file these are what ``configz`` prints, the objects and files of kubeadm,
OpenShift, Talos, EKS, Karpenter, k3s and RKE2, kubelet's flags, and what starts it with them:
systemd units, scripts, and user data.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, Final

from memqos._util import nearest
from memqos.errors import InputError, require_type
from memqos.formats import fields
from memqos.formats.api_fields import knows_any, require_known, unknown_fields
from memqos.formats.documents import Document, read_documents
from memqos.formats.terminal import unwrap
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.distributions import read_cluster, read_minikube, read_rancher
from memqos.kubelet.flags import FLAGS, has_flag, list_flags, parse_flags, split_flags
from memqos.kubelet.merge import API_VERSION, KIND, MOST_PARTS, Configuration, join_parts
from memqos.kubelet.provisioning import (
    UnitCommand,
    read_bottlerocket,
    read_unit,
    split_texts,
    written_texts,
)


__all__ = ["KubeletConfig", "find_configuration", "parse_kubelet"]

_EXPECTED: Final = (
    "expected a KubeletConfiguration; the node's own: "
    "kubectl get --raw /api/v1/nodes/NODE/proxy/configz"
)
_EKS_RESERVES: Final = (
    "EKS sets kubeReserved by the instance type where it is not given: none assumed"
)
_BOTTLEROCKET: Final = (
    "Bottlerocket has reservedMemory as memory-manager-reserved-memory.NODE, with enabled = true"
)
_FLAGS_ALONE: Final = "kubelet's defaults are assumed for what the flags do not set"
#: texts in one another: a MIME part, its file, the ConfigMap in it, and a few more
_DEEPEST: Final = 8
#: a program that takes kubelet's flags, among what ps prints or a script has
_KUBELET: Final = (
    r"(?:^|[\s/])(?:kubelet(?=[\s\\]+-)|(?:k3s|rke2)(?=[\s\\]+(?:server|agent)\b)"
    r"|k0s(?=[\s\\]+(?:worker|controller)\b)"
    r"|bootstrap\.sh(?=\s))"
)
#: what a part of user data has in it that configures kubelet
_ABOUT_KUBELET: Final = (
    rf"(?m)kind[\"']?: *[\"']?(?:KubeletConfig|NodeConfig)|kubelet-arg|kubeletExtraArgs"
    rf"|\bKUBELET_\w+=[\"' ]*--|{_KUBELET}"
    r"|^\[settings\.kubernetes"  # of Bottlerocket
)
#: keys of Ignition, Butane, and cloud-init without its first line
_WRITERS: Final = ("ignition", "storage", "systemd", "write_files")


def parse_kubelet(text: str) -> KubeletConfig:
    """Read a KubeletConfiguration: kubelet's file, what ``configz`` prints, flags, and others.

    >>> parse_kubelet("--kube-reserved=memory=1Gi").kube_reserved
    {'memory': '1Gi'}

    Returns:
        The effective fields; `notes` says what was assumed.

    Raises:
        InputError: there is none in it, or a field cannot be understood.
    """
    require_type(text, str, "text")
    return find_configuration(text.encode(), "text").parse("text")


def find_configuration(data: bytes, source: str, depth: int = 0) -> Configuration:
    """Find the KubeletConfiguration in a file of any of the forms.

    Args:
        data: the file.
        source: its name.
        depth: how many others it stands in, as the files of user data do.

    Raises:
        InputError: there is none in it, or more than one.
    """
    if depth > _DEEPEST:  # each is read as often as it is deep
        raise InputError(f"texts in one another, more than {_DEEPEST} deep")
    text = unwrap(data.decode("utf-8", "replace"))
    try:
        found = _of_text(text, source, depth)
    except RecursionError:
        raise InputError("nested too deeply", source=source) from None
    except InputError as error:
        error = error.locate(source=source)
        raise (InputError(str(error)) if depth else error) from None
    if found.also_reads:  # the same text may write them
        written = {*re.findall(r"\bpath\W+(/[\w./-]+)", text)}
        missing = tuple(file for file in found.also_reads if file not in written)
        found = found._replace(also_reads=missing)
    if found.fields is None and not found.notes and not found.also_reads and not depth:
        return found._replace(notes=(_FLAGS_ALONE,))
    return found


def _of_text(text: str, source: str, depth: int) -> Configuration:
    if (parts := split_texts(text)) is not None:
        if not (found := _of_texts(parts, depth)):
            raise InputError(f"user data that does not configure kubelet; {_EXPECTED}")
        return found[0]
    if (settings := read_bottlerocket(text)) is not None:
        hints = (_BOTTLEROCKET,) if "memoryManagerPolicy" in settings else ()
        return Configuration(fields=settings, notes=(_EKS_RESERVES, *hints), is_partial=True)
    if (unit := read_unit(text)) is not None:
        return _of_unit(unit)
    if _is_command_line(text):
        return _of_command_line(text)
    return _of_documents(text.encode(), source, depth)


def _of_unit(unit: UnitCommand) -> Configuration:
    # Kubespray has all flags in variables that another file sets.
    is_bare = unit.environment_files and re.fullmatch(r"\S*kubelet", unit.text)
    found = Configuration(is_partial=True) if is_bare else _of_command_line(unit.text)
    files = tuple(file for file in unit.environment_files if "%" not in file)  # the unit's name
    notes = found.notes
    unset = sorted(split_flags("\0".join([*unit.unset, ""])).keys() & FLAGS.keys())
    if unset:
        source = " or ".join(files) or "its environment"
        notes = (*notes, f"--{' and --'.join(unset)} left out: {source} sets the variables in it")
    return found._replace(
        flags={**found.flags, **{FLAGS[name][0]: None for name in unset}},
        notes=notes,
        also_reads=(*found.also_reads, *(() if unset else files)),
        is_partial=found.is_partial or bool(unset or files),
    )


def _of_texts(texts: Iterable[str], depth: int) -> list[Configuration]:
    """Join the texts that configure kubelet; none may do."""
    own = (text for text in texts if re.search(_ABOUT_KUBELET, text))
    found = [
        find_configuration(text.encode(), "text in it", depth + 1)
        for text in islice(own, MOST_PARTS + 1)  # each can be a megabyte that was packed
    ]
    return [join_parts(found)._replace(locate=None)] if found else []


def _of_documents(data: bytes, source: str, depth: int) -> Configuration:
    """Join what the documents of one file say."""
    documents = read_documents(data, source)
    parts: list[Configuration] = []
    for document in documents:
        try:
            parts += _parts(document, depth)
        except InputError as error:
            raise error.locate(line=document.locate(error.path or "$")) from None
    if not parts:
        raise InputError(f"{_found(documents)}; {_EXPECTED}")
    configs = [part for part in parts if part.fields is not None]
    if len(configs) > 1:
        raise InputError(f"{len(configs)} KubeletConfigurations in it; give one")
    first = configs[0] if configs else parts[0]
    return join_parts([first, *(part for part in parts if part is not first)])


# --- the forms --------------------------------------------------------------------------------


def _parts(document: Document, depth: int) -> Iterator[Configuration]:
    def at(path: str, config: object, **more: Any) -> Configuration:
        """Take the fields that stand at a path of the document."""
        body = fields.mapping(config, path)
        if body.get("kind", KIND) != KIND:
            raise InputError(f"{body['kind']!r} where {KIND} is expected", path=f"{path}.kind")
        require_known(KIND, body, path)
        return Configuration(
            fields=body,
            locate=lambda inner: document.locate(path + inner.removeprefix("$")),
            **more,
        )

    data = document.data if isinstance(document.data, dict) else {}
    kind, spec = data.get("kind"), _object(data, "spec")
    if str(kind).endswith("List") and isinstance(data.get("items"), list):  # of kubectl get
        for item in data["items"]:
            for part in _parts(document._replace(data=item), depth):
                yield part._replace(locate=None)
    elif kind == "KubeletConfiguration":
        if data.get("apiVersion", API_VERSION) != API_VERSION:
            message = f"{data['apiVersion']!r} where {API_VERSION} is expected"
            raise InputError(message, path="$.apiVersion")
        yield at("$", data)
    elif data.get("kubeletconfig"):  # configz
        yield at("$.kubeletconfig", data["kubeletconfig"])
    elif kind is None and "enableServer" in data:  # what jq .kubeletconfig leaves of it
        yield at("$", data)
    elif kind == "KubeletConfig" and spec.get("kubeletConfig"):  # OpenShift
        notes = ["kubelet's defaults are assumed for what the KubeletConfig does not set"]
        if spec.get("autoSizingReserved") is True:
            notes.append("OpenShift sets systemReserved by the size of the node: none assumed")
        config = spec["kubeletConfig"]
        yield at("$.spec.kubeletConfig", config, notes=tuple(notes), is_partial=True)
    elif kind == "MachineConfig" or (
        not {"kind", "kubelet"} & data.keys() and not data.keys().isdisjoint(_WRITERS)
    ):
        yield from _of_texts(written_texts(data), depth)
    elif kind == "ConfigMap":  # of kubeadm, k0s and others, each with a key of its own
        for text in _object(data, "data").values():
            if isinstance(text, str):
                yield from _of_texts([text], depth)
    elif kind in ("InitConfiguration", "JoinConfiguration"):
        if "kubeletExtraArgs" in (node := _object(data, "nodeRegistration")):
            yield Configuration(flags=_flags(node["kubeletExtraArgs"]), is_partial=True)
    elif kind == "NodeConfig" and (kubelet := _object(spec, "kubelet")):  # EKS
        yield at(
            "$.spec.kubelet.config",
            kubelet.get("config"),
            flags=_flags(kubelet.get("flags")),
            notes=(
                _EKS_RESERVES,
                *_passed_over("NodeConfig.spec.kubelet", kubelet, "$.spec.kubelet"),
            ),
            is_partial=True,
        )
    elif kind == "EC2NodeClass" and "kubelet" in spec:  # Karpenter
        notes = ["kubelet's defaults are assumed for what the EC2NodeClass does not set"]
        if re.search(_ABOUT_KUBELET, str(spec.get("userData"))):
            notes.append("its userData configures kubelet, too, and is not read")
        yield at("$.spec.kubelet", spec["kubelet"], notes=tuple(notes), is_partial=True)
    elif (machine := _object(data, "machine")) and (
        data.get("version") == "v1alpha1" or "kubelet" in machine
    ):  # Talos' machine configuration, or a patch of it
        own = fields.mapping(machine.get("kubelet"), "$.machine.kubelet")
        reserved = "512Mi" if machine.get("type") == "controlplane" else "384Mi"
        note = f"Talos' default systemReserved of {reserved} is assumed if none is set"
        yield at(
            "$.machine.kubelet.extraConfig",
            own.get("extraConfig"),
            flags=_flags(own.get("extraArgs")),
            defaults={"systemReserved": {"memory": reserved}},
            notes=(note, *_passed_over("machine.kubelet", own, "$.machine.kubelet")),
            is_partial="version" not in data,
        )
    elif _object(spec, "config").get("kind") == "KubeletConfiguration":  # Talos' KubeletSpec
        yield at("$.spec.config", spec["config"], flags=_flags(spec.get("args")))
    elif isinstance(data.get("metadata"), dict) and isinstance(data.get("spec"), str):
        found = find_configuration(data["spec"].encode(), "text in it", depth + 1)
        yield found._replace(locate=None)  # talosctl get machineconfig
    elif lists := [data[name] for name in ("kubelet-arg", "kubelet-arg+") if name in data]:
        yield read_rancher([text for texts in lists for text in _listed(texts)])
    else:
        yield from read_cluster(data, lambda texts: _of_texts(texts, depth))


def _passed_over(name: str, body: Mapping[str, Any], path: str) -> Iterator[str]:
    """Name the unknown fields around a configuration; a misspelt one hides all below it."""
    require_known(name, body, path)
    yield from map(str, unknown_fields(name, body, path))


def _object(data: dict[str, Any], name: str) -> dict[str, Any]:
    """Return the object in a field; an empty one where something else is there."""
    value = data.get(name)
    return value if isinstance(value, dict) else {}


def _listed(value: object) -> list[Any]:
    if isinstance(value, dict):
        raise InputError("expected a list of NAME=VALUE, found an object", path="$.kubelet-arg")
    return value if isinstance(value, list) else [value] if value else []


def _flags(value: object) -> dict[str, Any]:
    return parse_flags(list_flags(value))


def _is_command_line(text: str) -> bool:
    """Tell flags from YAML: a command line, a flag a line, or ``KUBELET_EXTRA_ARGS="--…"``."""
    if re.match("#!|[\u25cf\u25cb\u00d7*] ", text):  # a script, or what systemctl status prints
        return True
    return bool(re.search(r"(?:^|[\s\"'=\0])--[a-z]", text, re.MULTILINE)) and not re.search(
        r"^[ \t]*(?:[{\[]|- |[\"']?[\w./-]+[\"']?:(?:\s|$))", text, re.MULTILINE
    )


def _other_program(row: str) -> str:
    """Return what stands before flags; empty for flags alone, variables, a comment or a log."""
    before, *flags = re.split(r"[\s\0]--", row, maxsplit=1)
    known = re.match(r"\s*[-#]", before) or re.search(
        r"[=\"']|FLAG:|kubelet", before, re.IGNORECASE
    )
    return before.strip() if flags and not known and "--kubelet-" not in row else ""


def _of_command_line(text: str) -> Configuration:
    rows = text.replace("\\\n", " ").splitlines()
    lines = [row for row in rows if re.search(_KUBELET, row)]
    if len(lines) > 1:
        raise InputError(f"the command lines of {len(lines)} kubelets in it; give one")
    others = [] if lines else list(filter(None, map(_other_program, rows)))
    own = lines or [row for row in rows if not _other_program(row)]
    flags = split_flags("\n".join(own))
    if "kubelet-arg" in flags:
        return read_rancher(flags["kubelet-arg"])
    extra = [item.partition("kubelet.")[2] for item in split_flags(text).get("extra-config", ())]
    if any(extra):
        return read_minikube(filter(None, extra))
    if not has_flag(flags):
        found = (
            f"flags of another program, {others[0][-40:]!r}"
            if others
            else "no flags of kubelet in it"
        )
        raise InputError(f"{found}; {_EXPECTED}")
    if "FLAG: --" in text and any(flags.get("config", ())):
        raise InputError(
            "kubelet's log of its flags, which has defaults in place of what its file "
            f"{flags['config'][-1]} sets; {_EXPECTED}"
        )
    files = [value for name in ("config", "config-dir") for value in flags.get(name, ())]
    notes: tuple[str, ...] = ()
    if "kubelet-extra-args" in flags:
        if re.search(r"\bk0s\s", own[0]):
            files = ["/var/lib/k0s/kubelet-config.yaml"]
        else:
            notes = (_EKS_RESERVES,)
    return Configuration(
        flags=parse_flags(flags),
        notes=notes,
        also_reads=tuple(files),
        is_partial=not lines or bool(files) or "kubelet-extra-args" in flags,
    )


def _found(documents: Sequence[Document]) -> str:
    """Say what a file is that has no KubeletConfiguration."""
    if not documents:
        return "empty"
    data = documents[0].data
    if not isinstance(data, dict):
        return "neither an object nor kubelet's flags"
    if data.get("kind") is None:
        keys = ", ".join(str(key)[:40] for key in list(data)[:4])
        hint = f" (add kind: {KIND} if it is one)" if knows_any(KIND, data) else ""
        return f"an object without a kind ({keys}){hint}"
    kind = str(data["kind"])[:80]
    if kind == "KubeletConfig":
        return "a KubeletConfig without spec.kubeletConfig"
    if kind == "Status" and "message" in data:
        return f"an error in place of a configuration: {str(data['message'])[:80]!r}"
    if kind == "PerformanceProfile":
        name = str(_object(data, "metadata").get("name"))[:80]
        return f"a PerformanceProfile; OpenShift makes kubeletconfig/performance-{name} of it"
    near = nearest(kind, [KIND], 0.8)
    return f"kind {kind!r}" + (f" (did you mean {KIND}?)" if near else "")
