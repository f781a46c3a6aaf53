"""What cluster tools say of kubelet: kind, kOps, eksctl, k0s, Cluster API, Rancher and others.

Each has kubelet's fields or flags under a name of its own, or in texts such as user data.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.api_fields import knows_any
from memqos.kubelet.flags import list_flags, parse_flags, split_flags, typed_fields
from memqos.kubelet.merge import KIND, Configuration, join_parts
from memqos.kubelet.provisioning import written_texts


#: where a value stands in an object: names, and indices of lists
Path = tuple[object, ...]
#: finds what texts say of kubelet: one configuration, or none
ReadTexts = Callable[[Iterable[str]], list[Configuration]]

_NO_THRESHOLD: Final = (
    "{} kubelet no eviction threshold for memory: none is assumed unless eviction-hard is set"
)
#: what minikube and kind write into the configuration that their users change
_MINIKUBE_SETS: Final = {
    "evictionHard": {
        "imagefs.available": "0%",
        "nodefs.available": "0%",
        "nodefs.inodesFree": "0%",
    },
    "failSwapOn": False,
}
_KIND_SETS: Final = {**_MINIKUBE_SETS, "cgroupDriver": "systemd", "cgroupRoot": "/kubelet"}
_RANCHER_ARGUMENTS: Final = ("kubelet-arg", "kubelet-arg+", "kubeletArgs")
_TEXTS: Final = ("files", "kubeadmConfigPatches", "overrideBootstrapCommand", "userData")


def read_cluster(data: Mapping[str, Any], read_texts: ReadTexts) -> Iterator[Configuration]:
    """Join what an object says of the kubelets of its nodes; yield nothing if it does not.

    Raises:
        InputError: it has pools of nodes with different kubelets.
    """
    pools: dict[Path, list[Configuration]] = {}
    for path, found in _find(data, (), read_texts):
        pool = path
        while pool and not isinstance(pool[-1], int):
            pool = pool[:-1]
        pools.setdefault(pool, []).append(found)
    if not pools:
        return
    common = pools.pop((), [])
    note = f"kubelet's defaults are assumed for what the {data.get('kind', 'file')} does not set"
    if "kind.x-k8s.io" in str(data.get("apiVersion")):
        common.insert(0, Configuration(fields=_KIND_SETS))
        note = _NO_THRESHOLD.format("kind gives")
    whole, *others = [join_parts([*common, *own]) for own in pools.values() or [[]]]
    if any(other.document() != whole.document() for other in others):
        first = "".join(
            f"[{step}]" if isinstance(step, int) else f".{step}" for step in next(iter(pools))
        )
        raise InputError(
            f"{len(pools)} pools of nodes with different kubelets; give one, such as ${first}"
        )
    yield whole._replace(
        fields=whole.fields or {}, notes=(*whole.notes, note), locate=None, is_partial=True
    )


def _find(value: Any, path: Path, read_texts: ReadTexts) -> Iterator[tuple[Path, Configuration]]:
    """Yield each place in a value that says something of kubelet."""
    name = path[-1] if path else None
    if name in _RANCHER_ARGUMENTS or path[-2:] == ("kubelet", "extraArgs"):
        yield path, read_rancher(value)
    elif name == "kubeletExtraArgs" or path[-2:] == ("kubelet", "extra_args"):  # RKE's
        yield path, Configuration(flags=parse_flags(list_flags(value)))
    elif name == "installFlags" and "--kubelet-extra-args" in str(value):  # k0sctl's
        text = " ".join(map(str, value)) if isinstance(value, list) else str(value)
        yield path, Configuration(flags=parse_flags(split_flags(text)))
    elif name in _TEXTS:
        listed = value if isinstance(value, list) else [value]
        texts = [text for text in listed if isinstance(text, str)]
        for found in read_texts(texts or written_texts(value)):
            yield path, found
    elif (
        name in ("kubeletExtraConfig", "extraConfig")  # eksctl, a part of a patch for Talos
        or (name == "values" and "workerProfiles" in path)  # k0s
        or (name == "kubelet" and "kubernetes" not in path)  # not Gardener's, whose fields differ
    ) and (isinstance(value, dict) and knows_any(KIND, value)):
        yield path, Configuration(fields=typed_fields(fields.mapping(value, f"$.{name}")))
    else:
        inner = value.items() if isinstance(value, dict) else ()
        for step, item in enumerate(value) if isinstance(value, list) else inner:
            yield from _find(item, (*path, step), read_texts)


def read_rancher(arguments: object) -> Configuration:
    """Read the ``kubelet-arg`` of k3s and RKE2."""
    texts = list_flags(arguments)
    flags = parse_flags(texts)
    files = [value for name in ("config", "config-dir") for value in texts.get(name, ())]
    return Configuration(
        flags=flags,
        defaults={"evictionHard": {"imagefs.available": "5%", "nodefs.available": "5%"}},
        notes=(_NO_THRESHOLD.format("k3s and RKE2 give"),),
        also_reads=tuple(files),
        # Who sets reserved-memory there has set the rest beside it.
        is_partial=bool(files) or "reservedMemory" not in flags,
    )


def read_minikube(arguments: Iterable[str]) -> Configuration:
    """Read the flags that ``--extra-config=kubelet.NAME=VALUE`` gives."""
    return Configuration(
        fields=_MINIKUBE_SETS,
        flags=parse_flags(list_flags([*arguments])),
        notes=(_NO_THRESHOLD.format("minikube gives"),),
        is_partial=True,
    )
