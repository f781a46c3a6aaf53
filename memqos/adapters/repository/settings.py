"""Read ``.memqos.yaml``, which has the settings of a repository.

A pull request can edit that file, so it must not lead memqos to anything outside the repository.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterable, Mapping, Sequence

from attrs import evolve, field, frozen

from memqos.adapters.fs.files import files_below
from memqos.adapters.fs.inputs import read_input
from memqos.adapters.fs.spelling import path_from, pattern_from, respell
from memqos.base.wording import did_you_mean
from memqos.errors import InputError
from memqos.formats import fields
from memqos.reporting.rules import LEVELS


SETTINGS_FILE = ".memqos.yaml"

#: The options that accept a default. None of them can make a command change a node.
PRESETS = (
    "baseline",
    "capacity",
    "cgroup-driver",
    "config",
    "fail-on",
    "kernel",
    "kubelet-config",
    "kubelet-version",
    "node-file",
    "output",
    "page-size",
    "source-dir",
    "talos-version",
)
_LIST_PRESETS = ("fail-on", "kubelet-config")
PATH_PRESETS = ("baseline", "config", "kubelet-config", "node-file", "source-dir")


@frozen
class Settings:
    """The contents of the settings file.

    Attributes:
        file: Its path, whether or not it exists. The paths below start at the working directory.
        options: The values of options, by name.
        ignore: The unparsed ignore rules.
        exclude: The patterns of files and directories to skip.
        charts: For a chart's directory, the values files of each way to render it.
        api_versions: The APIs that charts find, besides those of Kubernetes.
    """

    file: str = SETTINGS_FILE
    options: Mapping[str, str | list[str]] = field(factory=dict)
    ignore: object = None
    exclude: tuple[str, ...] = ()
    charts: Mapping[str, Sequence[tuple[str, ...]]] = field(factory=dict)
    api_versions: tuple[str, ...] = ()

    @property
    def directory(self) -> str:
        """Where the paths in the file, in its ignore rules and in baselines start."""
        return os.path.dirname(self.file) or "."

    def values(self, name: str) -> Sequence[str]:
        """Return the values of one of the `options`, whether or not it is a list."""
        value = self.options.get(name, [])
        return [value] if isinstance(value, str) else value


def find_settings_file(start: str) -> str | None:
    """Return the nearest ``.memqos.yaml`` from a directory up to the root of its Git repository.

    Outside Git, nothing shows whose settings a parent has, so only the directory itself counts.
    """
    from memqos.adapters.repository import boundary  # noqa: PLC0415  # slow to import

    directory = os.path.realpath(start)
    root = boundary.work_tree(directory) or directory
    while not os.path.lexists(os.path.join(directory, SETTINGS_FILE)):
        if directory == root:
            return None
        directory = os.path.dirname(directory)
    return _file_in(directory, start)


def beside_baseline(settings: Settings, baseline: str | None) -> Settings:
    """Without a settings file, let a baseline above the start be that of the whole repository."""
    from memqos.adapters.repository import boundary  # noqa: PLC0415  # slow to import

    start = settings.directory
    if not baseline or os.path.lexists(settings.file) or not (root := boundary.work_tree(start)):
        return settings
    file = os.path.realpath(baseline)
    is_above = file.startswith(f"{root}/") and not file.startswith(f"{os.path.realpath(start)}/")
    return evolve(settings, file=_file_in(root, start)) if is_above else settings


def _file_in(directory: str, start: str) -> str:
    file = os.path.join(directory, SETTINGS_FILE)
    return respell(file if os.path.isabs(start) else os.path.relpath(file))


def read_settings_file(start: str = ".") -> Settings:
    """Read the result of `find_settings_file`, if there is one.

    Raises:
        HostIOError: The file cannot be read.
        InputError: The file is invalid, links to a file outside the repository, or another user
            could have planted it.
    """
    file = find_settings_file(start)
    if file is None:
        return Settings(path_from(start, SETTINGS_FILE))
    from memqos.adapters.repository import boundary  # noqa: PLC0415  # slow to import
    from memqos.formats.documents import parse_documents  # noqa: PLC0415  # slow to import

    directory = Settings(file).directory
    # A pull request could link this name to a secret file, whose keys an error would then print.
    if os.path.islink(file):
        boundary.require_inside(file, boundary.repository_root(directory, directory))
    is_world_writable = os.stat(directory).st_mode & stat.S_IWOTH
    if is_world_writable and os.stat(file).st_uid not in (0, os.geteuid()):
        raise InputError(
            "the file is owned by another user, and its directory is world-writable; remove "
            "the file",
            source=file,
        )
    documents = parse_documents(read_input(file), file)
    if not documents:
        return Settings(file)
    if len(documents) > 1:
        raise InputError("the file has several documents; expected one", source=file)
    try:
        body = dict(fields.mapping(documents[0].data, "$"))
        ignore = body.pop("ignore", None)
        patterns = _parse_strings(body.pop("exclude", None), "$.exclude")
        exclude = tuple(pattern_from(directory, pattern) for pattern in patterns)
        charts = _parse_charts(body.pop("charts", None), directory)
        api_versions = _parse_strings(body.pop("api-versions", None), "$.api-versions")
        options = {name: _parse_value(name, value, directory) for name, value in body.items()}
        return Settings(file, options, ignore, exclude, charts, api_versions)
    except InputError as error:
        line = documents[0].locate(error.path or "$")
        raise error.locate(source=file, line=line) from None


def join_selectors(earlier: Iterable[str], later: Sequence[str]) -> tuple[str, ...]:
    """Add codes, and replace a severity.

    Asking for one more failure must not remove another, but a job must be able to ask for errors
    alone in a repository that fails on warnings.
    """
    if any(selector in LEVELS for selector in later):
        earlier = [selector for selector in earlier if selector not in LEVELS]
    return tuple(dict.fromkeys((*earlier, *later)))


def require_in_repository(name: str, paths: Iterable[str], settings: Settings) -> None:
    """Raise InputError if a path from the settings file leaves the repository or is in .git.

    A pull request could point a setting at a secret file on the CI runner. Parse errors quote a
    file's keys, so parts of that file would appear in the job's log.
    """
    from memqos.adapters.repository import boundary  # noqa: PLC0415  # slow to import
    from memqos.kubelet.sources.settings.overrides import DROP_IN_SUFFIX  # noqa: PLC0415  # slow to import

    for path in paths:
        if boundary.leaves_work_tree(path, settings.directory):
            raise InputError(
                f"{name} must stay in the repository and outside .git, but {path!r} does not; "
                f"if you trust that path, pass it with --{name} instead",
                source=settings.file,
            )
        if name == "kubelet-config" and os.path.isdir(path):
            require_in_repository(name, files_below(path, (DROP_IN_SUFFIX,)), settings)


def _parse_strings(value: object, path: str) -> tuple[str, ...]:
    paths = (value,) if isinstance(value, str) else tuple(fields.strings(value, path))
    if "\0" in "".join(paths):
        raise InputError("values must not contain NUL characters", path=path)
    return paths


def _parse_charts(value: object, start: str) -> dict[str, list[tuple[str, ...]]]:
    charts: dict[str, list[tuple[str, ...]]] = {}
    for index, item in enumerate(fields.items(value, "$.charts")):
        path = f"$.charts[{index}]"
        entry = fields.mapping(item, path)
        if entry.keys() - {"values"} != {"path"}:
            raise InputError("expected the keys path and values", path=path)
        directory = os.path.normpath(
            path_from(start, fields.string(entry["path"], f"{path}.path"))
        )
        if not os.path.isfile(os.path.join(directory, "Chart.yaml")):
            raise InputError(f"{directory!r} has no Chart.yaml", path=f"{path}.path")
        values = _parse_strings(entry.get("values"), f"{path}.values")
        files = tuple(respell(path_from(start, file)) for file in values)
        charts.setdefault(directory, []).append(files)
    return charts


def _parse_value(name: str, value: object, start: str) -> str | list[str]:
    path = fields.member("$", name)
    if name not in PRESETS:
        valid_names = ("api-versions", "charts", "exclude", "ignore", *PRESETS)
        hint = did_you_mean(name, valid_names) or f"valid settings are {', '.join(valid_names)}"
        raise InputError(f"{name!r} is not a setting; {hint}", path=path)
    if isinstance(value, float):  # YAML parses 1.30 as 1.3
        raise InputError("expected a string, got a number; quote the value", path=path)
    if isinstance(value, list) and name in _LIST_PRESETS:
        text: str | list[str] = list(fields.strings(value, path))
    else:
        text = str(value) if isinstance(value, int) else fields.string(value, path)
    if "\0" in "".join(text):
        raise InputError("values must not contain NUL characters", path=path)
    if name not in PATH_PRESETS:
        return text
    if isinstance(text, list):
        return [path_from(start, item) for item in text]
    return path_from(start, text)
