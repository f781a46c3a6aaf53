"""Estimate the Prometheus series and storage that 100,000 nodes need.

Uses the metrics of a node with two NUMA nodes. To measure the size of a sample on disk, promtool
stores one day of one-minute scrapes for 20 nodes.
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
    """Return the Prometheus output of validate-checkpoint."""
    command = ["memqos", "validate-checkpoint", "--root", str(NODE), "-o", "prometheus"]
    result = subprocess.run(command, capture_output=True, text=True, check=True)
    return result.stdout


def samples(series: list[str]) -> Iterator[str]:
    """Yield one day of samples in OpenMetrics format, series by series."""
    for node in range(STORED):
        for line in series:
            name, value = line.rsplit(" ", 1)
            metric, _, labels = name.partition("{")
            extra_labels = f",{labels[:-1]}" if labels else ""
            name = f'{metric}{{instance="10.0.{node}.1:9100",job="node"{extra_labels}}}'
            for scrape in range(SCRAPES):
                yield f"{name} {value} {MIDNIGHT + scrape * SECONDS}\n"
    yield "# EOF\n"


def main() -> None:
    text = textfile()
    series = [line for line in text.splitlines() if not line.startswith("#")]
    with tempfile.TemporaryDirectory() as directory:
        source, data = Path(directory, "samples"), Path(directory, "data")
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
