"""Compare the files and flags that memqos and the real kubelet can decode.

Without root and without its kubeconfig, kubelet exits after it has validated its configuration.
"""

import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
import yaml

from memqos.base.versions import REMOVED_FLAGS
from memqos.kubelet.sources._type_table import KUBELET_TYPES
from memqos.kubelet.sources.settings.field_types import LIST, MAP, struct_fields
from tests.support.cluster.control_plane import VERSION
from tests.support.commands.program import memqos
from tests.support.kubelet.files import (
    ACCEPTED,
    BEYOND_MEMQOS,
    DROP_INS,
    HEADER,
    MAIN,
    REFUSED,
    REJECTED,
    make_node,
)
from tests.support.kubelet.flags import (
    ACCEPTED_FLAGS,
    RELATED_FLAGS,
    UNRELATED_FLAGS,
    node_with_flags,
)
from tests.support.tools.programs import conda_program


pytestmark = pytest.mark.tools

NOBODY = 65534
UNDECODABLE = "failed to load kubelet config file|failed to merge kubelet configs"
VALIDATED = "failed to construct kubelet dependencies|failed to run Kubelet"
#: Every type rejects one of these, and they are tried at each depth.
COMMON_VALUES = (None, "text", 1)
#: These are also tried, in one field of the type.
OTHER_VALUES: dict[str, Sequence[object]] = {
    "bool": (False, "true"),
    "string": (False, [], {}),
    "int32": (2**31 - 1, 2**31, -(2**31) - 1, 1.0, 1.5, "1", True),
    "int64": (2**63 - 1, 2**63),
    "uint32": (2**32 - 1, 2**32, -1),
    "*float64": (0.5, "0.5", True),
    "Duration": ("1m30s", "0", "1", "", 0),
    "*Duration": ("1s",),
    "TimeOrMetaDuration": ("1s", 1.5, 2**63),
    "Quantity": ("1Gi", " 1Gi", "Gi", "1GB", "", 1.5, True),
    "*Time": ("2026-01-31T12:00:00Z", "2026-01-31"),
    "list": ([], {}),
    "map": ([], {}),
    "struct": ([], {}),
}

type Keys = tuple[str | int, ...]


def places(go_type: str, keys: Keys = ()) -> Iterator[tuple[str, Keys]]:
    """Yield the kind and the keys of a type, and of everything in it that kubelet 1.34 has."""
    if go_type.startswith(LIST):
        yield "list", keys
        yield from places(go_type.removeprefix(LIST), (*keys, 0))
    elif go_type.startswith(MAP):
        yield "map", keys
        yield from places(go_type.removeprefix(MAP), (*keys, "memory"))
    elif (struct := go_type.removeprefix("*")) in KUBELET_TYPES:
        yield "struct", keys
        for name, (field_type, minor) in struct_fields(struct).items():
            if minor == 34 and name not in ("apiVersion", "kind"):
                yield from places(field_type, (*keys, name))
    else:
        yield go_type, keys


def edit(keys: Keys, value: object) -> str:
    """Return the YAML that sets one value."""
    for key in reversed(keys):
        value = [value] if key == 0 else {key: value}
    return yaml.safe_dump(value)


def generated_edits() -> Iterator[Any]:
    """Yield edits for one field of each kind of type at each depth."""
    chosen = {(kind, len(keys)): keys for kind, keys in places("KubeletConfiguration") if keys}
    others = dict(OTHER_VALUES)
    for (kind, _), keys in chosen.items():
        for value in (*COMMON_VALUES, *others.pop(kind, ())):
            yield pytest.param(edit(keys, value), id=f"{'.'.join(map(str, keys))}={value!r}")


@pytest.fixture(scope="module")
def kubelet() -> Iterator[Path]:
    """A copy of kubelet, in a directory that any user can enter."""
    program = conda_program("kubelet", f"kubernetes-node={VERSION}")
    with TemporaryDirectory() as directory:
        Path(directory).chmod(0o755)
        yield Path(shutil.copy(program, directory))


@pytest.fixture
def root(kubelet: Path) -> Iterator[Path]:
    yield kubelet.with_name("node")
    shutil.rmtree(kubelet.with_name("node"))


def run_kubelet(kubelet: Path, root: Path, *extra_flags: str) -> str:
    """Return what kubelet logs before it exits."""
    flags = [f"--config={root / MAIN}", f"--config-dir={root / DROP_INS}"]
    # With a certificate of its own, kubelet does not spend time on generating one.
    flags += [
        f"--{name}=/nonexistent"
        for name in ("kubeconfig", "tls-cert-file", "tls-private-key-file")
    ]
    user = NOBODY if os.geteuid() == 0 else None
    return subprocess.run(
        [kubelet, *flags, *extra_flags],
        user=user,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    ).stderr


@pytest.mark.parametrize("earlier", [[], [HEADER]], ids=["main", "drop-in"])
@pytest.mark.parametrize("text", list(generated_edits()))
def test_memqos_and_kubelet_decode_the_same_values(
    text: str, earlier: list[str], kubelet: Path, root: Path
) -> None:
    make_node(root, [*earlier, HEADER + text])

    log = run_kubelet(kubelet, root)
    result = memqos("validate-checkpoint", "--root", root, "-ojson")

    codes = [finding["code"] for finding in result.json["findings"]]
    assert ("config-undecodable" in codes) == bool(re.search(UNDECODABLE, log)), log
    # memqos refuses some odd quantities in reservedMemory, such as one without digits.
    assert result.code in (0, 1) or text.startswith("reservedMemory")


@pytest.mark.parametrize("name", [*REJECTED, *REFUSED])
def test_kubelet_cannot_decode_the_rejected_files(name: str, kubelet: Path, root: Path) -> None:
    make_node(root, REFUSED.get(name) or REJECTED[name].files)

    assert re.search(UNDECODABLE, run_kubelet(kubelet, root))


@pytest.mark.parametrize("name", ACCEPTED | BEYOND_MEMQOS)
def test_kubelet_validates_the_accepted_files(name: str, kubelet: Path, root: Path) -> None:
    make_node(root, (ACCEPTED | BEYOND_MEMQOS)[name])

    assert re.search(VALIDATED, run_kubelet(kubelet, root))


def test_default_configuration_of_kubeadm_passes_both(kubelet: Path, root: Path) -> None:
    kubeadm = conda_program("kubeadm", f"kubernetes-node={VERSION}")
    arguments = ["config", "print", "init-defaults", "--component-configs=KubeletConfiguration"]
    text = subprocess.check_output([kubeadm, *arguments], text=True).rpartition("---\n")[2]
    make_node(root, [text, text])

    assert "flushFrequency: 0" in text
    assert re.search(VALIDATED, run_kubelet(kubelet, root))
    assert memqos("validate-checkpoint", "--root", root).code == 0


@pytest.mark.parametrize(
    "flags",
    [
        *ACCEPTED_FLAGS,
        *RELATED_FLAGS,
        *UNRELATED_FLAGS,
        # 0 is a valid number, duration, Boolean and string.
        *(f"--{name}=0" for name in REMOVED_FLAGS),
    ],
)
def test_memqos_and_kubelet_reject_the_same_flags(flags: str, kubelet: Path, root: Path) -> None:
    node_with_flags(root, flags)

    log = run_kubelet(kubelet, root, *shlex.split(flags))
    result = memqos("validate-checkpoint", "--root", root, "-ojson")

    is_rejected = bool(re.search("failed to parse kubelet flag|unknown command", log))
    codes = [finding["code"] for finding in result.json["findings"]]
    assert is_rejected or re.search(VALIDATED, log), log
    assert (result.code, codes) == ((1, ["flag-invalid"]) if is_rejected else (0, [])), log
