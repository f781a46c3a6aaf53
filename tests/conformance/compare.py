"""Compare memqos with kubelet and Talos on the same inputs (`make conformance`).

Each difference is printed with a minimal input. Responses to the vectors and first random cases
are recorded in tests/data/conformance for `make test`. kubelet must also accept each configuration
that memqos advises. Exits with 1 if there is a difference.
"""

from __future__ import annotations

import argparse
import datetime as dt
import json
import os
import subprocess
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random
from typing import Any


sys.path.insert(0, str(Path(__file__).parents[2]))

from itertools import chain

from memqos.base.versions import VERIFIED_KUBELETS
from memqos.errors import MemqosError
from tests.conformance import manager_cases
from tests.conformance.advice import memory_manager_advice, memory_qos_advice
from tests.conformance.build import BUILT_KUBELETS, UnavailableError, build, build_kubelet
from tests.conformance.compare_talos import compare_expressions
from tests.conformance.compare_talos_config import compare_configurations
from tests.conformance.queries import (
    Query,
    random_cgroups,
    random_configuration,
    random_start,
    reboot_queries,
    vector_queries,
)
from tests.support.kubelet.conformance import kubelet_response, memqos_response


_RECORDS = Path(__file__).parents[2] / "tests" / "data" / "conformance"
_RECORDED = 60  # random cases of each kind
_MAX_SHOWN = 5
_RANDOM: dict[str, Callable[[Random, int], Query]] = {
    "start": random_start,
    "cgroups": random_cgroups,
    "configuration": random_configuration,
}
_RANDOM_MANAGERS = {
    "managers": manager_cases.random_managers,
    "numa-limit": manager_cases.random_numa_limit,
    "cpu-state": manager_cases.random_cpu_state,
}


class Oracle:
    """A running kubelet oracle. It always sees a cgroup v2 mount."""

    def __init__(self, minor: int) -> None:
        program = str(build(minor))
        mount = 'mount -t cgroup2 none /sys/fs/cgroup && exec "$0"'
        user = [] if os.geteuid() == 0 else ["--map-root-user"]
        self.process = subprocess.Popen(
            ["unshare", "--mount", *user, "sh", "-c", mount, program],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,  # kubelet's log
            text=True,
        )

    def ask(self, query: Query) -> dict[str, Any]:
        """Return kubelet's response."""
        assert self.process.stdin
        assert self.process.stdout
        self.process.stdin.write(f"{json.dumps(query)}\n")
        self.process.stdin.flush()
        response: dict[str, Any] = json.loads(self.process.stdout.readline())
        return response

    def differs(self, query: Query, minor: int) -> bool:
        """Return whether memqos and kubelet disagree."""
        actual = memqos_response(query, minor)
        return actual is not None and actual != kubelet_response(query, self.ask(query))


def reductions(query: Query) -> Iterator[Query]:
    """Yield copies of a query, each with one pod or configuration element removed."""
    for part in _without_one(query.get("pods", [])):
        yield {**query, "pods": part}
    for name, text in query.get("files", {}).items():
        for part in _without_one(json.loads(text)):
            yield {**query, "files": {**query["files"], name: json.dumps(part)}}


def _without_one(value: Any) -> Iterator[Any]:
    if isinstance(value, dict):
        for key in value.keys() - {"metadata", "name", "kind", "apiVersion"}:
            yield {name: item for name, item in value.items() if name != key}
            for part in _without_one(value[key]):
                yield {**value, key: part}
    elif isinstance(value, list):
        for index, item in enumerate(value):
            yield value[:index] + value[index + 1 :]
            for part in _without_one(item):
                yield [*value[:index], part, *value[index + 1 :]]


def shrink(query: Query, oracle: Oracle, minor: int) -> Query:
    """Reduce a query to a minimal one for which the responses still differ."""
    for candidate in reductions(query):
        try:
            if oracle.differs(candidate, minor):
                return shrink(candidate, oracle, minor)
        except KeyError, TypeError, ValueError, MemqosError:
            continue  # a required field
    return query


def queries(minor: int, seed: int, count: int) -> Iterator[tuple[str, Query]]:
    """Yield the named queries for one kubelet version."""
    yield from vector_queries(minor)
    yield from reboot_queries(minor)
    generators = _RANDOM | (_RANDOM_MANAGERS if minor >= manager_cases.FIRST_MINOR else {})
    for kind, make in generators.items():
        rng = Random(f"{seed} {kind} {minor}")
        for number in range(count):
            yield f"{kind}/{number}", make(rng, minor)


def compare(minor: int, seed: int, count: int) -> int:
    """Compare with one kubelet version, record its responses, and count the differences."""
    release = VERIFIED_KUBELETS[minor]
    oracle = Oracle(minor)
    agreed: Counter[str] = Counter()
    different: Counter[str] = Counter()
    nondeterministic = 0
    recorded = []
    for name, query in queries(minor, seed, count):
        area, _, number = name.partition("/")
        actual = memqos_response(query, minor)
        expected = kubelet_response(query, oracle.ask(query))
        if not number.isdecimal() or int(number) < _RECORDED:
            recorded.append({"name": name, "query": query, "response": expected})
        if actual is None:  # kubelet's own response depends on Go's map order.
            nondeterministic += 1
            continue
        if actual == expected:
            agreed[area] += 1
            continue
        different[area] += 1
        if different[area] <= _MAX_SHOWN:
            small = shrink(query, oracle, minor)
            print(f"kubelet {release} and memqos differ on {name}:")
            print(f"  query    {json.dumps(small)}")
            print(f"  kubelet  {json.dumps(kubelet_response(small, oracle.ask(small)))}")
            print(f"  memqos   {json.dumps(memqos_response(small, minor))}", flush=True)
    oracle.process.kill()
    print(f"kubelet {release}: {nondeterministic} nondeterministic cases were not compared")
    for area in agreed.keys() | different.keys():
        total = agreed[area] + different[area]
        print(f"kubelet {release}, {area}: {agreed[area]} of {total} cases agree", flush=True)
    if not different:
        _RECORDS.mkdir(exist_ok=True)
        day = dt.datetime.now(dt.UTC).date().isoformat()
        lines = [json.dumps({"release": release, "date": day}), *map(json.dumps, recorded)]
        (_RECORDS / f"1.{minor}.jsonl").write_text("\n".join(lines) + "\n", encoding="utf-8")
    return sum(different.values())


def check_advice(minor: int, seed: int, count: int) -> int:
    """Pass advised configurations to kubelet, and return how many it rejects."""
    oracle = Oracle(minor)
    seen = set()
    rejected = 0
    for generate in (memory_qos_advice, memory_manager_advice):
        rng = Random(f"{seed} advice {minor}")
        for query in chain.from_iterable(generate(rng, minor) for _ in range(count)):
            without_pods = {**query, "pods": []}
            text = json.dumps(without_pods, sort_keys=True)
            if text in seen:
                continue
            seen.add(text)
            if error := oracle.ask(without_pods).get("error"):
                rejected += 1
                if rejected <= _MAX_SHOWN:
                    print(f"kubelet 1.{minor} rejects advice: {error}\n  query {text}")
    oracle.process.kill()
    print(f"kubelet 1.{minor}, advice: {len(seen) - rejected} of {len(seen)} results accepted")
    return rejected


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("releases", nargs="*", type=int, help="minor releases, such as 37")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--cases", type=int, default=2000, help="random cases of each kind")
    options = parser.parse_args()
    try:
        differences = [
            check(minor, options.seed, options.cases)
            for minor in options.releases or VERIFIED_KUBELETS
            for check in (compare, check_advice)
        ]
        differences.append(compare_expressions(options.seed))
        differences.append(compare_configurations(options.seed))
        for minor in BUILT_KUBELETS:
            build_kubelet(minor)
    except UnavailableError as error:
        print(f"skipped: kubelet cannot be built here: {error}")
        return
    sys.exit(1 if any(differences) else 0)


if __name__ == "__main__":
    main()
