"""Derive the example action records from the storm recording.

Usage: python -m hack.generate_example_actions
"""

import json
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from pathlib import Path

import yaml

from memqos.adapters.oom.reader import read_history
from memqos.oom.config import parse_oom_config
from memqos.oom.recording import ReplayedSample, replay


RECORDINGS = Path(__file__).parents[1] / "examples/recordings"
START = datetime(2026, 9, 29, 2, 21, tzinfo=UTC)
HEADER = """\
# Derived from storm.jsonl.gz by `python -m hack.generate_example_actions`; not captured on Talos.
# The pressure, usage and score come from that recording of a real kernel, with Talos' default
# policy. The node, the date and the processes are illustrative.
"""


def action_records(steps: Iterable[ReplayedSample]) -> str:
    """Format the steps in which the trigger fired as ``talosctl get oomactions -o yaml`` does."""
    documents = [
        {
            "node": "192.0.2.21",
            "metadata": {
                "namespace": "runtime",
                "type": "OOMActions.talos.dev",
                "id": number,
                "created": f"{START + timedelta(seconds=step.seconds):%Y-%m-%dT%H:%M:%SZ}",
            },
            "spec": {
                "triggerContext": json.dumps(
                    dict(step.values), sort_keys=True, separators=(",", ":")
                ),
                "score": step.victim.score if step.victim else 0,
                "processes": ["/pause", "report"] if step.victim else [],
            },
        }
        for number, step in enumerate(step for step in steps if step.fired)
    ]
    return yaml.safe_dump_all(documents, sort_keys=False)


def example() -> str:
    """Return the content of the example file."""
    samples = read_history(str(RECORDINGS / "storm.jsonl.gz"))
    assert not isinstance(samples, tuple)
    return HEADER + action_records(replay(parse_oom_config(), samples))


if __name__ == "__main__":
    (RECORDINGS / "actions.yaml").write_text(example(), encoding="utf-8")
