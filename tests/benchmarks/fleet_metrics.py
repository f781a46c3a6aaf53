"""What the metrics of a fleet cost: series and bytes, measured on a node, for 100,000 of them.

Takes the metrics that a node with two NUMA nodes writes, and lets promtool store a day of them for
twenty nodes, scraped each minute, to see how large a sample is on disk.
"""

from __future__ import annotations

import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path


NODE = Path(__file__).parents[2] / "examples" / "kep-6232"
FLEET = 100_000
STORED, SCRAPES, SECONDS = 20, 1440, 60
MIDNIGHT = 1767571200  # 2026-01-05


def textfile() -> str:
    """Return what validate-checkpoint writes for node_exporter."""
    command = ["memqos", "validate-checkpoint", "--root", str(NODE), "-o", "prometheus"]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    return done.stdout


def samples(series: list[str]) -> Iterator[str]:
    """Write the samples of a day, each series of a node after the other."""
    for node in range(STORED):
        for line in series:
            name, value = line.rsplit(" ", 1)
            metric, _, labels = name.partition("{")
            own = f",{labels[:-1]}" if labels else ""
            name = f'{metric}{{instance="10.0.{node}.1:9100",job="node"{own}}}'
            for scrape in range(SCRAPES):
                yield f"{name} {value} {MIDNIGHT + scrape * SECONDS}\n"
    yield "# EOF\n"


def main() -> None:
    """Measure, and print."""
    text = textfile()
    series = [line for line in text.splitlines() if not line.startswith("#")]
    with tempfile.TemporaryDirectory() as folder:
        source, data = Path(folder, "samples"), Path(folder, "data")
        with source.open("w", encoding="utf-8") as file:
            file.writelines(samples(series))
        command = ["promtool", "tsdb", "create-blocks-from", "openmetrics", str(source), str(data)]
        subprocess.run(command, stdout=subprocess.DEVNULL, check=True)
        size = sum(path.stat().st_size for path in data.rglob("*") if path.is_file())
    per_sample = size / (STORED * len(series) * SCRAPES)
    rate = FLEET * len(series) / SECONDS
    print(f"a node          {len(series)} series, {len(text)} bytes a scrape")
    print(f"{FLEET:,} nodes   {FLEET * len(series):,} series, {rate:,.0f} samples/s")
    print(f"scraped         {FLEET * len(text) / SECONDS / 1e6:.1f} MB/s, before compression")
    print(f"on disk         {per_sample:.2f} bytes a sample, {rate * per_sample / 1e3:.0f} kB/s")


if __name__ == "__main__":
    main()
