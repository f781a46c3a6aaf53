"""Measure the peak memory and the series of `memqos serve-metrics` on a node with 110 pods."""

import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.request import ProxyHandler, build_opener

from memqos.formats.meminfo import meminfo_bytes
from tests.benchmarks._inputs import MIB, make_node_root
from tests.benchmarks.commands import MEMQOS


PODS = 110


def measure(root: Path) -> str:
    """Start the exporter, and describe it after its first collection and scrape."""
    command = [*MEMQOS, "serve-metrics", "--root", str(root), "--listen", "127.0.0.1:0"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        try:
            assert process.stderr is not None
            endpoint = next(line.split()[-1] for line in process.stderr if "serving" in line)
            with build_opener(ProxyHandler({})).open(f"http://{endpoint}/metrics") as response:
                series = [line for line in response if not line.startswith(b"#")]
            peak_bytes = meminfo_bytes(Path(f"/proc/{process.pid}/status").read_text(), "VmHWM")
        finally:
            process.terminate()
    assert peak_bytes is not None
    assert any(line.startswith(b"memqos_audited_cgroups") for line in series)
    return f"{len(series)} series, {peak_bytes / MIB:.0f} MiB"


def main() -> None:
    with TemporaryDirectory() as directory:
        root = make_node_root(Path(directory), PODS)
        print(f"{PODS} pods, none throttled: {measure(root)}")
        for file in root.rglob("memory.events"):
            file.write_text(file.read_text().replace("high 0", "high 1"))
        print(f"{PODS} pods, all throttled: {measure(root)}")


if __name__ == "__main__":
    main()
