"""Record which formats of cpu_manager_state kubelet loads, on each side of 1.37."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from memqos.base.versions import VERIFIED_KUBELETS
from memqos.memory_manager.checkpoint.checksum import fnv1a_32
from memqos.memory_manager.checkpoint.cpu import parse_cpu_state
from tests.conformance.build import UnavailableError, build_cpu_loader


MINORS = (36, 37)
RECORDS = Path(__file__).parents[1] / "data" / "conformance" / "cpu-loader.json"
_STATIC = (
    b"(*state.CPUManagerCheckpoint){PolicyName:(string)static DefaultCPUSet:(string)0-11 "
    b"Entries:(map[string]string)map[] Checksum:(checksum.Checksum)0}"
)
CASES = {
    name: json.dumps({"policyName": policy, "defaultCpuSet": cpus, "checksum": checksum})
    for name, policy, cpus, checksum in (
        ("first-format", "none", "", 3242152201),  # from a node that was set up in 2020
        ("first-format-static", "static", "0-11", fnv1a_32(_STATIC)),
        ("first-format-edited", "none", "0", 3242152201),
        ("second-format", "none", "", 1353318690),
        ("no-checksum", "none", "", 0),
    )
}


def memqos_responses(minor: int) -> dict[str, bool]:
    """Return whether memqos expects a kubelet version to load each case."""
    return {
        name: parse_cpu_state(text.encode(), minor).has_valid_checksum
        for name, text in CASES.items()
    }


def kubelet_responses(minor: int) -> dict[str, bool]:
    """Return whether the loader of a kubelet version accepts each case."""
    with TemporaryDirectory() as directory:
        output = subprocess.check_output(
            [build_cpu_loader(minor), directory],
            input="\n".join(CASES.values()),
            stderr=subprocess.DEVNULL,  # kubelet's log
            text=True,
        )
    return dict(zip(CASES, map(json.loads, output.split()), strict=True))


def main() -> None:
    try:
        responses = {minor: kubelet_responses(minor) for minor in MINORS}
    except UnavailableError as error:
        print(f"skipped: kubelet cannot be built here: {error}")
        return
    records = {VERIFIED_KUBELETS[minor]: loads for minor, loads in responses.items()}
    RECORDS.write_text(json.dumps(records, indent=2) + "\n", encoding="utf-8")
    if any(memqos_responses(minor) != loads for minor, loads in responses.items()):
        sys.exit(f"kubelet and memqos differ on cpu_manager_state; see {RECORDS}")
    print(f"kubelet {' and '.join(records)}, cpu_manager_state: {len(CASES)} cases agree")


if __name__ == "__main__":
    main()
