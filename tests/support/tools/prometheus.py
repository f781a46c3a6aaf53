"""Run a real Prometheus. Most tests backfill its samples, so they never wait for a scrape."""

import json
import re
import subprocess
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from tests.support.tools.programs import run_tool, tool


_READY = "Server is ready to receive web requests"
_ADDRESS = re.compile(r'msg="Listening on" address=(\S+)')


def add_labels(text: str, labels: Mapping[str, str], times: Iterable[int]) -> Iterator[str]:
    """Add target labels to each sample of an exposition, and repeat it for each timestamp."""
    target_labels = ",".join(f'{name}="{value}"' for name, value in labels.items())
    stamps = tuple(times)
    for line in text.splitlines():
        if line.startswith("#"):
            continue
        series, value = line.rsplit(" ", 1)
        name, _, sample_labels = series.partition("{")
        series = f"{name}{{{sample_labels[:-1] + ',' if sample_labels else ''}{target_labels}}}"
        yield from (f"{series} {value} {stamp}" for stamp in stamps)


def fill(data: Path, lines: Iterable[str]) -> None:
    """Backfill samples into the data directory of a stopped Prometheus."""
    file = data.with_suffix(".openmetrics")
    file.write_text("\n".join([*lines, "# EOF\n"]), encoding="utf-8")
    result = run_tool(
        "promtool", "tsdb", "create-blocks-from", "openmetrics", str(file), str(data)
    )
    assert result.returncode == 0, result.stderr


def record(url: str, rules: Path, start: int, data: Path) -> None:
    """Evaluate recording rules at `url` over five minutes, and store the results in `data`."""
    command = ["tsdb", "create-blocks-from", "rules", f"--url={url}", f"--output-dir={data}"]
    result = run_tool("promtool", *command, f"--start={start}", f"--end={start + 300}", str(rules))
    assert result.returncode == 0, result.stderr


@contextmanager
def prometheus(
    data: Path, *scrape_configs: object, retention: str = "100y", rules: Iterable[Path] = ()
) -> Iterator[str]:
    """Run Prometheus on a data directory and yield its URL."""
    config = data.with_suffix(".yaml")
    config.write_text(
        json.dumps({"scrape_configs": scrape_configs, "rule_files": list(map(str, rules))})
    )
    command = [
        tool("prometheus"),
        f"--config.file={config}",
        f"--storage.tsdb.path={data}",
        f"--storage.tsdb.retention.time={retention}",
        "--web.listen-address=127.0.0.1:0",
    ]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr
        address, log = None, []
        for line in process.stderr:
            log.append(line)
            match = _ADDRESS.search(line)
            address = match[1] if match else address
            # Prometheus logs its address and its readiness in either order.
            if address and any(_READY in entry for entry in log):
                break
        assert address, "".join(log)
        try:
            yield f"http://{address}"
        finally:
            process.terminate()
            process.stderr.read()


def query(url: str, expression: str, time: int) -> list[float]:
    """Return the values of an instant query."""
    result = run_tool(
        "promtool", "query", "instant", "--format=json", f"--time={time}", url, expression
    )
    assert result.returncode == 0, result.stderr
    return [float(sample["value"][1]) for sample in json.loads(result.stdout)]
