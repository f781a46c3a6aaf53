"""Mutate a package with mutmut, and print each mutant that its tests do not catch.

mutmut has no options for the files to mutate or the tests to run, so this script sets both.
"""

import argparse
import shutil
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from mutmut.__main__ import cli
from mutmut.configuration import config
from mutmut.mutation.data import SourceFileMutationData
from mutmut.mutation.diff_apply import get_diff_for_mutant
from mutmut.stats import status_by_exit_code
from mutmut.utils.file_utils import walk_mutatable_files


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
    parser.add_argument("package", type=Path, help="a directory or a module in memqos/")
    parser.add_argument("tests", type=Path, nargs="+", help="the test files or directories")
    parser.add_argument("--jobs", default="2", help="the number of mutants to run at once")
    arguments = parser.parse_args()
    package = arguments.package
    for path in (package, *arguments.tests):
        if not path.exists():
            parser.error(f"{path} does not exist")

    settings = config()
    settings.only_mutate = [str(package / "*" if package.is_dir() else package)]
    settings.pytest_add_cli_args_test_selection = [str(path) for path in arguments.tests]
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
