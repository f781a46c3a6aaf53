"""Options that compare a measurement with an earlier one."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

import click
from attrs import frozen

from memqos.adapters.fs.inputs import read_input
from memqos.errors import HostIOError
from memqos.memory_qos.canary.comparison import QueryComparison, require_window
from memqos.memory_qos.canary.measurement import Measurement
from memqos.memory_qos.canary.report import MeasuredEvents
from memqos.memory_qos.canary.saved import parse_measurement
from memqos_cli.options.common import file_option, option_group
from memqos_cli.output.progress import start_stage


# NAME=QUERY, as in "rate=up". PromQL's operators == and =~ do not end a name.
_NAMED_QUERY = re.compile(r"(\w[\w .%/-]*)=(?![=~])\s*(\S.*)", re.DOTALL)


def _parse_queries(_context: Any, _parameter: Any, values: tuple[str, ...]) -> dict[str, str]:
    queries: dict[str, str] = {}
    for value in values:
        match = _NAMED_QUERY.fullmatch(value)
        if match is None:
            raise click.BadParameter(f"{value!r} is not of the form NAME=PROMQL")
        if match[1] in queries:
            raise click.BadParameter(f"the name {match[1]!r} is used twice")
        queries[match[1]] = match[2]
    return queries


@frozen
class Baseline:
    """The earlier measurement, and the mean value of each --query during that measurement."""

    measurement: Measurement
    means: Mapping[str, float | None]


@frozen(kw_only=True)
class ComparisonOptions:
    """The values of --diff, --prometheus, --query and --bearer-token-file."""

    diff: str | None
    prometheus: str | None
    query: Mapping[str, str]
    bearer_token_file: str | None

    def read_baseline(self) -> Baseline | None:
        """Read the earlier measurement from --diff, and run each --query for that time range.

        Call this before measuring, so that errors are reported without a long wait.
        """
        if self.query and not (self.diff and self.prometheus):
            raise click.UsageError("--query needs --diff and --prometheus")
        if self.diff is None:
            return None
        measurement = parse_measurement(read_input(self.diff), self.diff)
        return Baseline(measurement, self._query_means(measurement))

    def compare(self, baseline: Baseline, current: MeasuredEvents) -> MeasuredEvents:
        """Compare the current measurement and its --query results with the earlier ones."""
        queries = [
            QueryComparison(name, self.query[name], baseline.means[name], mean)
            for name, mean in self._query_means(current.measurement).items()
        ]
        return current.compared_with(baseline.measurement, queries)

    def _query_means(self, measurement: Measurement) -> dict[str, float | None]:
        if self.prometheus is None:
            return {}
        from memqos.adapters.prometheus import Prometheus  # Loading OpenSSL is slow.  # noqa: PLC0415

        start_stage("Querying Prometheus", waits=True)
        server = Prometheus(url=self.prometheus, token_file=self.bearer_token_file)
        window = require_window(measurement)
        means = {}
        for name, expression in self.query.items():
            try:
                means[name] = server.mean(expression, window.start, window.end)
            except HostIOError as error:  # one request per iteration
                raise HostIOError(f"--query {name}", str(error)) from None
        return means


comparison_options = option_group(
    "comparison",
    ComparisonOptions,
    {
        "diff": file_option(
            "--diff", help="Compare with an earlier measurement, saved with -o json."
        ),
        "prometheus": click.option(
            "--prometheus", metavar="URL", help="The Prometheus server that evaluates --query."
        ),
        "query": click.option(
            "--query",
            multiple=True,
            metavar="NAME=PROMQL",
            callback=_parse_queries,
            help="Compare the mean value of this PromQL query between the earlier "
            "measurement and the current one. Requires --diff and --prometheus. Repeatable.",
        ),
        "bearer_token_file": file_option(
            "--bearer-token-file", help="A file with the token for Prometheus."
        ),
    },
)
