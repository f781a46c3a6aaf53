"""Mutate a package with mutmut, and print each mutant that its tests do not catch.

mutmut has no options for the files to mutate or the tests to run, so this script sets both.
It also adds three operators that produce wrong decisions.

``make mutants`` mutates the core, and takes these variables:

- ``PACKAGE`` has the paths of other packages or modules, as in ``PACKAGE=memqos/triage``.
- ``TESTS`` has the paths of their tests, unless those are in the matching directory of tests/unit.
  A single module needs both, as in ``PACKAGE=memqos/core/drift.py TESTS=tests/unit/core``.
- ``JOBS`` sets how many mutants run at once.
"""

import argparse
import shutil
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import cast

import libcst as cst
from mutmut.__main__ import cli
from mutmut.configuration import config
from mutmut.mutation.data import SourceFileMutationData
from mutmut.mutation.diff_apply import get_diff_for_mutant
from mutmut.mutation.mutators import mutation_operators
from mutmut.stats import status_by_exit_code
from mutmut.utils.file_utils import walk_mutatable_files


CORE = Path("memqos/core")
OPPOSITES = {"min": "max", "max": "min", "any": "all", "all": "any"}


def drop_operand(node: cst.BooleanOperation) -> Iterator[cst.CSTNode]:
    """Keep only one side of an ``and`` or ``or``."""
    for side in (node.left, node.right):
        yield side.with_changes(lpar=[cst.LeftParen()], rpar=[cst.RightParen()])


def force_branch(node: cst.If | cst.CompIf) -> Iterator[cst.CSTNode]:
    """Make an ``if`` always true. The condition still runs, because it can assign a name."""
    test = node.test.with_changes(lpar=[cst.LeftParen()], rpar=[cst.RightParen()])
    yield node.with_changes(test=cst.BooleanOperation(test, cst.Or(), cst.Name("True")))


def swap_function(node: cst.Call) -> Iterator[cst.CSTNode]:
    """Swap ``min`` with ``max``, and ``any`` with ``all``."""
    if isinstance(node.func, cst.Name) and node.func.value in OPPOSITES:
        yield node.with_changes(func=cst.Name(OPPOSITES[node.func.value]))


OPERATORS = [
    (cst.BooleanOperation, "operand", drop_operand),
    (cst.If, "branch", force_branch),
    (cst.CompIf, "branch", force_branch),
    (cst.Call, "function", swap_function),
]


def results() -> Iterator[tuple[Path, str, str]]:
    """Yield the file, the name and the status of each mutant of the last run."""
    for path in sorted(walk_mutatable_files()):
        data = SourceFileMutationData(path=path)
        data.load()
        for name, exit_code in data.exit_code_by_key.items():
            yield path, name, status_by_exit_code[exit_code]


def main() -> None:
    """Run the mutants, and print the survivors and the totals."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("sources", type=Path, nargs="+", help="directories or modules in memqos/")
    parser.add_argument("--tests", type=Path, nargs="+", required=True, help="the tests to run")
    parser.add_argument("--jobs", default="2", help="the number of mutants to run at once")
    arguments = parser.parse_args()
    sources = arguments.sources
    for path in (*sources, *arguments.tests):
        if not path.exists():
            parser.error(f"{path} does not exist")

    settings = config()
    settings.only_mutate = [str(path / "*" if path.is_dir() else path) for path in sources]
    settings.pytest_add_cli_args_test_selection = [str(path) for path in arguments.tests]
    if not all(path.is_relative_to(CORE) for path in sources):
        # Outside the core, most mutants of these kinds only change a message or crash.
        settings.disable_mutation_types = ["string", "argument", "assignment"]
        settings.pytest_add_cli_args += ["-m", "not slow and not tools"]
    cast("list[object]", mutation_operators).extend(OPERATORS)
    # mutmut never removes a file from its copy, so a deleted test would still run.
    shutil.rmtree(settings.mutants_dir, ignore_errors=True)
    cli(["run", "--max-children", arguments.jobs], standalone_mode=False)

    for path, name, status in results():
        if status != "killed":
            print(f"# {name}: {status}\n{get_diff_for_mutant(name, path=path)}\n")
    totals = Counter(status for _, _, status in results())
    print(", ".join(f"{count} {status}" for status, count in totals.most_common()))


if __name__ == "__main__":
    main()
