"""Download the dependencies of each Helm chart, at the versions in its lock file if it has one.

Run it in the root directory of a repository. It needs Helm, Python 3.9 and PyYAML:

    python3 -I build_chart_dependencies.py [DIRECTORY...]

Helm contacts the URLs that the charts name, so use a job without secrets for pull requests.
"""

import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from functools import cache
from graphlib import CycleError, TopologicalSorter
from itertools import chain
from pathlib import Path

import yaml


ROOT = Path.cwd()
METADATA = ("Chart.yaml", "Chart.lock", "requirements.yaml", "requirements.lock")
WRITTEN_BY_HELM = ("charts", "Chart.lock", "requirements.lock")
SKIPPED = (".*", "node_modules", "testdata", "vendor")  # memqos skips them too.
MAX_METADATA_SIZE = 1_000_000


def resolve(path: Path) -> Path:
    """Follow the links in a path. Exit if it leaves the repository or enters .git."""
    real = path.resolve(strict=True)
    if not real.is_relative_to(ROOT) or ".git" in map(str.lower, real.relative_to(ROOT).parts):
        sys.exit(f"Refused: {path} leaves the repository or enters .git.")
    return real


def check_tree(path: Path, seen: set[Path]) -> None:
    """Check everything that Helm can reach from a path."""
    if path.name == ".git" and path.is_file() and not path.is_symlink():
        return  # In a submodule, this file holds only a path.
    if (real := resolve(path)) not in seen:
        seen.add(real)
        for entry in real.glob("*"):
            check_tree(entry, seen)


@cache
def expanded_size(node: yaml.Node) -> int:
    """Count the nodes and characters that a YAML node would have without aliases."""
    if isinstance(node, yaml.ScalarNode):
        return 1 + len(node.value)
    children = chain(*node.value) if isinstance(node, yaml.MappingNode) else node.value
    return 1 + sum(map(expanded_size, children))


def lookup(node: object, field: str) -> Iterator[yaml.Node]:
    """Yield every value that Helm might use for a field, whose key can repeat in any case."""
    if isinstance(node, yaml.SequenceNode):
        for item in node.value:
            yield from lookup(item, field)
    elif isinstance(node, yaml.MappingNode):
        for key, value in node.value:
            if key.value == "<<":
                yield from lookup(value, field)
            elif str(key.value).casefold() == field:
                yield value


def read_dependencies(chart: Path, field: str) -> Iterator[str]:
    """Yield a field of each dependency. Exit if Helm might read it differently."""
    for file in filter(Path.exists, map(chart.joinpath, METADATA)):
        text = file.read_text(encoding="utf-8-sig")
        if "\ufeff" in text or any(isinstance(token, yaml.TagToken) for token in yaml.scan(text)):
            sys.exit(f"Refused: {file} has a YAML tag or a stray byte order mark.")
        if (document := yaml.compose(text)) and expanded_size(document) > MAX_METADATA_SIZE:
            sys.exit(f"Refused: {file} is too large once its YAML aliases are expanded.")
        for dependencies in lookup(document, "dependencies"):
            for value in (str(node.value) for node in lookup(dependencies, field)):
                if not (value.isascii() and value.isprintable()):  # Helm drops some characters.
                    sys.exit(f"Refused: {value!a} in {file} is not printable ASCII.")
                yield value


def check_chart(chart: Path) -> set[Path]:
    """Exit if a chart is unsafe to build. Return the local charts that it includes."""
    for entry in chart.iterdir():
        if entry != ROOT / ".git":  # Helm packs only the dependencies of a chart.
            check_tree(entry, set())
        if entry.is_symlink() and any(map(entry.match, WRITTEN_BY_HELM)):
            sys.exit(f"Refused: Helm would write through the link {entry}.")
        # One build must not change where the paths of a later one lead.
        if entry.name in METADATA and resolve(entry).name != entry.name:
            sys.exit(f"Refused: {entry} links to a file of another name, which Helm might write.")
        if entry.match("tmpcharts*"):
            sys.exit(f"Refused: Helm might reuse its old temporary directory {entry}. Delete it.")
    if any(".." in name for name in read_dependencies(chart, "name")):
        sys.exit(f"Refused: the name of a dependency of {chart} is a path.")
    included = {file.parent for file in chart.glob("charts/*/Chart.yaml")}
    for url in read_dependencies(chart, "repository"):
        if url.startswith("file://"):  # Helm removes ".." before it follows links.
            included.add(Path(os.path.normpath(chart / url.removeprefix("file://"))))
    for path in included:
        check_tree(path, set())
    return set(map(resolve, included))


def find_charts(directory: Path) -> Iterator[Path]:
    """Yield each chart in or below a directory."""
    if os.path.lexists(directory / "Chart.yaml"):
        yield resolve(directory)
    for entry in sorted(directory.iterdir()):
        if entry.is_dir() and not entry.is_symlink() and not any(map(entry.match, SKIPPED)):
            yield from find_charts(entry)


def build(charts: list[Path], scratch: str) -> None:
    """Build charts in order, without the user's Helm repositories and plugins."""
    settings = ("HELM_REPOSITORY_CONFIG", "HELM_REPOSITORY_CACHE", "HELM_PLUGINS")
    os.environ.update({name: f"{scratch}/{name}" for name in settings})
    # Helm leaves a download named ".." beside the chart, or in TMPDIR if the chart's path is ".".
    os.environ.update(TMPDIR=scratch, PWD=str(ROOT))
    added: set[str] = set()
    for chart in charts:
        urls = set(read_dependencies(chart, "repository"))
        for url in sorted(urls - added):
            # If two dependencies share a name, Helm takes this URL for the name of a cached index.
            index = os.path.normpath(f"{os.environ['HELM_REPOSITORY_CACHE']}/{url}-index.yaml")
            if os.path.lexists(index):
                sys.exit(f"Refused: a dependency of {chart} can make Helm read {index}.")
            if url.startswith(("http://", "https://")):
                added.add(url)
                subprocess.check_call(["helm", "repo", "add", f"repository-{len(added)}", url])
        if urls:
            path = f"./{chart.relative_to(ROOT)}"
            subprocess.check_call(["helm", "dependency", "build", "--skip-refresh", path])


def main() -> None:
    """Check all charts, and then build them from the inside out, so that no subchart is lost."""
    directories = [resolve(Path(name)) for name in sys.argv[1:] or ["."]]
    pending = [chart for directory in directories for chart in find_charts(directory)]
    includes: dict[Path, set[Path]] = {}
    while pending:
        if (chart := pending.pop()) not in includes:
            try:
                includes[chart] = check_chart(chart)
            except (OSError, RuntimeError, ValueError, yaml.YAMLError) as error:
                sys.exit(f"Refused: cannot read the chart {chart}: {error}")
            pending += includes[chart]
    with tempfile.TemporaryDirectory() as scratch:
        build(list(TopologicalSorter(includes).static_order()), scratch)


if __name__ == "__main__":
    try:
        main()
    except CycleError as error:
        sys.exit(f"Refused: the chart {error.args[1][0]} includes itself.")
    except (OSError, RuntimeError, subprocess.CalledProcessError) as error:
        sys.exit(f"Cannot build the dependencies: {error}")
