"""Compare memqos with Talos' own CEL environments: python -m tests.conformance.compare_talos."""

from __future__ import annotations

import json
import subprocess
import sys
from collections import Counter
from pathlib import Path
from random import Random
from typing import Any

from tests.conformance.build import TALOS, build_talos
from tests.support.oom.cel_vectors import (
    UNSUPPORTED,
    cases,
    expression_query,
    outcome,
    talos_outcome,
)
from tests.support.oom.expressions import random_case


GENERATED = 10_000


def compare(program: Path, name: str, suite: list[dict[str, Any]]) -> int:
    """Print each wrong result and a summary; return the number of wrong results."""
    queries = "".join(f"{json.dumps(expression_query(case))}\n" for case in suite)
    responses = subprocess.check_output([program], input=queries.encode()).splitlines()
    counts = Counter(wrong=0)
    for case, response in zip(suite, map(json.loads, responses), strict=True):
        actual = outcome(case, talos=TALOS)
        # repr() distinguishes 0.0 from -0.0.
        if actual == UNSUPPORTED or repr(actual) == repr(talos_outcome(response)):
            counts[actual["outcome"]] += 1
        else:
            counts["wrong"] += 1
            print(f"{case['expression']!r}\n  Talos:  {response}\n  memqos: {actual}", flush=True)
    print(f"Talos {TALOS}, {len(suite)} {name}: {dict(counts)}", flush=True)
    return counts["wrong"]


def compare_expressions(seed: int = 1) -> int:
    """Compare the vectors and generated expressions; return the number of wrong results."""
    program = build_talos()
    random = Random(seed)
    generated: dict[str, dict[str, Any]] = {}
    while len(generated) < GENERATED:
        case = random_case(random)
        generated[case["expression"]] = case
    suites = {"vectors": cases("cel.json"), "generated expressions": list(generated.values())}
    return sum(compare(program, name, suite) for name, suite in suites.items())


if __name__ == "__main__":
    sys.exit(1 if compare_expressions() else 0)
