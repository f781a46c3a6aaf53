"""Fuzz the parsers and commands with mutated test inputs.

    python tests/fuzz/run.py --seconds 60                    all targets in turn
    python tests/fuzz/run.py --inputs 100000 --seed 7 iomem  the same inputs in each run
    python tests/fuzz/run.py --deep --seconds 600 manifests  coverage-guided; needs atheris
    python tests/fuzz/run.py --replay FILE manifests         one input again, with its traceback

A target may reject input with a MemqosError. Any other exception is a failure, and the smallest
failing input is saved in .cache/fuzz.
"""

from __future__ import annotations

import argparse
import gc
import re
import signal
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from functools import cache
from hashlib import sha256
from itertools import count
from pathlib import Path
from types import FunctionType

from hypothesis import HealthCheck, Phase, given, seed, settings
from hypothesis import strategies as st


ROOT = Path(__file__).parents[2]
sys.path.insert(0, str(ROOT))

from memqos.errors import MemqosError
from tests.fuzz.targets import TARGETS, Target, scratch


FAILURES_DIR = ROOT / ".cache/fuzz"
HANGS_SECONDS = 60
BATCH = 200
# A string, a word or number, white space, or any other character.
PIECES = re.compile(rb'"[^"\n]*"|[\w.+-]+|\s+|.', re.DOTALL)
EDGE_CASE_TOKENS = (
    *(b"0", b"-1", b"1", b"0.5", b"1e999", b"-0", b"NaN", b"9223372036854775807", b"0x1F"),
    *(b"18446744073709551616", b"9" * 5000, b"1Ei", b"1e30Gi", b"max", b"null", b"true", b"~"),
    *(b'""', b'"0"', b"{}", b"[]", b"[[", b"{", b"}", b":", b",", b"-", b"\n", b" ", b"\t", b"/"),
    *(b"\0", b"\xff", b"\xed\xa0\x80", b"\xe2\x80\xae", b"\xef\xbb\xbf", b"\\ud800", b"\x1b[2J"),
    *(b"&a ", b"*a", b"<<", b"!!int ", b"---\n", b"..", b"x" * 5000, "\u0663".encode()),
)


def run_target(target: Target, data: bytes) -> None:
    """Run a target on an input, ignoring MemqosError."""
    with suppress(MemqosError):
        target.run(data)


@cache
def tokenize(data: bytes) -> tuple[bytes, ...]:
    """Split an input into tokens to mutate."""
    return tuple(PIECES.findall(data))


@st.composite
def mutate(draw: st.DrawFn, seeds: Sequence[bytes]) -> bytes:
    """Generate an input by replacing some tokens of a seed."""
    parts = list(tokenize(seeds[draw(st.integers(0, len(seeds) - 1))]))
    for _ in range(draw(st.integers(0, 4))):
        at = draw(st.integers(0, len(parts)))
        others = EDGE_CASE_TOKENS if draw(st.booleans()) or not parts else parts
        new = others[draw(st.integers(0, len(others) - 1))]
        parts[at : at + draw(st.integers(0, 2))] = [new]
    return b"".join(parts)


def run_batch(target: Target, number: str, size: int) -> tuple[bytes, Exception] | None:
    """Run a batch of inputs and return the smallest failing one, if any."""
    failing = b""

    @seed(number)
    @settings(
        max_examples=size,
        database=None,
        deadline=None,
        phases=(Phase.generate, Phase.shrink),
        report_multiple_bugs=False,
        suppress_health_check=list(HealthCheck),
    )
    @given(mutate(tuple(target.seeds())))
    def run(data: bytes) -> None:
        nonlocal failing
        signal.alarm(HANGS_SECONDS)
        try:
            run_target(target, data)
        except Exception:
            failing = data
            raise
        finally:
            signal.alarm(0)

    try:
        run()
    except Exception as error:  # noqa: BLE001  # any exception is a finding
        return failing, error
    return None


def report(target: Target, data: bytes, error: Exception) -> None:
    """Save a failing input and print the command that replays it."""
    FAILURES_DIR.mkdir(parents=True, exist_ok=True)
    path = FAILURES_DIR / f"{target.name.replace('/', '-')}-{sha256(data).hexdigest()[:8]}"
    path.write_bytes(data)
    print(f"{target.name}: {type(error).__name__}: {str(error)[:300]}")
    print(
        f"    python tests/fuzz/run.py --replay {path.relative_to(ROOT)} {target.name}", flush=True
    )


def fuzz(targets: Sequence[Target], *, seconds: float, inputs: int, number: int) -> int:
    """Fuzz the targets in rotation. Stop fuzzing a target after its first failure."""
    end = time.monotonic() + seconds
    input_count = 0
    left = list(targets)
    for iteration in count():
        for target in tuple(left):
            size = min(BATCH if ":" not in target.name else BATCH // 20, inputs - input_count)
            if size <= 0 or time.monotonic() > end:
                failures = len(targets) - len(left)
                print(f"{input_count} inputs, {failures} failures, seed {number}")
                return min(failures, 1)
            failure = run_batch(target, f"{number} {iteration}", size)
            input_count += size
            if failure is not None:
                report(target, *failure)
                left.remove(target)
        if not left:
            inputs = input_count
    raise AssertionError


def fuzz_deep(targets: Sequence[Target], *, seconds: float, inputs: int, number: int) -> None:
    """Run coverage-guided fuzzing with atheris. The first byte selects the target."""
    try:
        import atheris  # noqa: PLC0415  # optional dependency
    except ImportError:
        print("atheris is not installed; skipping coverage-guided fuzzing")
        return
    corpus = scratch() / "corpus"
    corpus.mkdir()
    for index, target in enumerate(targets):
        for each, data in enumerate(target.seeds()):
            (corpus / f"{index}-{each}").write_bytes(bytes([index]) + data)
    FAILURES_DIR.mkdir(parents=True, exist_ok=True)
    options = [f"-seed={number}", f"-timeout={HANGS_SECONDS}", f"-artifact_prefix={FAILURES_DIR}/"]
    if seconds < float("inf"):
        options.append(f"-max_total_time={seconds:.0f}")
    if inputs < sys.maxsize:
        options.append(f"-runs={inputs}")
    for each in gc.get_objects():
        if isinstance(each, FunctionType) and str(each.__module__).startswith("memqos"):
            atheris.instrument_func(each)
    atheris.Setup(
        [sys.argv[0], *options, str(corpus)],
        lambda data: run_target(targets[data[0] % len(targets)], data[1:]) if data else None,
    )
    atheris.Fuzz()


def abort_input(*_: object) -> None:
    """Abort an input that exceeds the time limit."""
    raise TimeoutError(f"took more than {HANGS_SECONDS} s")


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("targets", nargs="*", metavar="TARGET", help="default: all")
    parser.add_argument("--seconds", type=float, default=float("inf"))
    parser.add_argument("--inputs", type=int, default=sys.maxsize)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--deep", action="store_true")
    parser.add_argument("--replay", type=Path, metavar="FILE")
    options = parser.parse_args()
    known = {target.name: target for target in TARGETS}
    if unknown := set(options.targets) - known.keys():
        parser.error(f"no target {', '.join(unknown)}; there are {', '.join(known)}")
    targets = [known[name] for name in options.targets or known]
    if options.replay:
        run_target(targets[0], options.replay.read_bytes())
    elif options.deep:
        fuzz_deep(
            targets[:256], seconds=options.seconds, inputs=options.inputs, number=options.seed
        )
    else:
        signal.signal(signal.SIGALRM, abort_input)
        return fuzz(targets, seconds=options.seconds, inputs=options.inputs, number=options.seed)
    return 0


if __name__ == "__main__":
    sys.exit(main())
