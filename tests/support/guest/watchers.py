"""Run the OOM watcher scripts in the guest."""

import json
from collections.abc import Mapping
from typing import Any

from tests.support.guest.machine import Guest
from tests.support.paths import ROOT


_SCRIPTS = ROOT / "tests" / "guest" / "scripts"


def run_watchers(
    guest: Guest,
    script: str,
    *arguments: str,
    timeout: int,
    files: Mapping[str, bytes] | None = None,
    systemd: bool = False,
) -> dict[str, Any]:
    """Run a script on a small guest with a slow disk, and return its JSON result.

    The slow disk makes page cache refaults cause memory pressure.

    Args:
        guest: The machine.
        script: A file name in tests/guest/scripts.
        arguments: The script's arguments.
        timeout: Seconds until the script is killed.
        files: Input files for the script, by name.
        systemd: Whether systemd is the first process.

    Raises:
        GuestError: The guest returned no result.
        RuntimeError: The script failed.
    """
    result = guest.run(
        _SCRIPTS / script,
        *arguments,
        nodes=1,
        memory_mib=1024,
        scratch_mib=256,
        scratch_mib_per_second=16,
        files=files,
        systemd=systemd,
        timeout=timeout,
    )
    error_logs = "".join(
        f"{name}: {text.decode('utf-8', 'replace')}\n"
        for name, text in sorted(result.files.items())
        if name.endswith(".err") and text
    )
    transcript = f"{result.seconds:.1f} s\n{result.stdout}{result.stderr}{error_logs}"
    if result.status:
        raise RuntimeError(f"{script}: status {result.status}: {transcript}")
    answer: dict[str, Any] = json.loads(result.files["answer"])
    return {**answer, "transcript": transcript}
