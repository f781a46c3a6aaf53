"""Tests for the cycle of the OOM handler."""

from datetime import timedelta

import pytest

from memqos import evaluate_trigger
from memqos.adapters.oom.reader import read_history
from memqos.core import OOMClass
from memqos.oom.config import parse_oom_config
from memqos.oom.handler import CycleOutcome, run_cycle
from memqos.oom.recording import replay
from tests.support.docs.examples import EXAMPLES


def test_guaranteed_pod_that_appears_between_cycles_counts_in_the_trigger() -> None:
    config = parse_oom_config(
        "apiVersion: v1alpha1\nkind: OOMConfig\n"
        "triggerExpression: qos_memory_current[Guaranteed] > 6000.0"
    )
    tree = {"": {}, "kubepods": {}, "kubepods/pod1": {"memory.current": "4096"}}
    grown = {**tree, "kubepods/pod2": {"memory.current": "4096"}}

    first = run_cycle(config, tree, 0)
    second = run_cycle(config, grown, config.interval_ns, before=first)

    assert first.outcome is CycleOutcome.NO_FIRE
    assert second.outcome is CycleOutcome.FIRE


@pytest.mark.slow
@pytest.mark.parametrize("name", ["calm", "storm", "throttled"])
@pytest.mark.parametrize("policy", [None, "node-pressure.yaml"])
def test_evaluate_trigger_agrees_with_the_handler_on_every_sample(
    name: str, policy: str | None
) -> None:
    config = parse_oom_config(policy and (EXAMPLES / "recordings" / policy).read_text())
    samples = read_history(str(EXAMPLES / f"recordings/{name}.jsonl.gz"))
    assert not isinstance(samples, tuple)

    for step in replay(config, samples):
        values = dict(step.values)
        values["time_since_trigger"] = timedelta(microseconds=values["time_since_trigger"] / 1000)
        for variable, value in step.values.items():
            if isinstance(value, dict):
                values[variable] = {OOMClass(key).label: item for key, item in value.items()}
        result = evaluate_trigger(values, config)
        assert (result.fires, result.clauses) == (step.fired, step.clauses)
