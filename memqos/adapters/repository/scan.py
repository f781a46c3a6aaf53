"""Read the targets to plan: plain manifests, top-level kustomizations and Helm charts.

The output of a tool decides what is part of its target.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Callable, Container, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from threading import Event
from typing import Union

from attrs import Factory, define, evolve

from memqos._util import counted, format_names, join_words
from memqos.adapters.fs.files import host_io_error, read_file
from memqos.adapters.manifests import (
    EXTENSIONS,
    Omissions,
    amount_entries,
    documents_with_memory,
    found_entries,
    has_unparsed_amounts,
    list_paths,
    named_entries,
    syntax_error,
)
from memqos.adapters.repository.boundary import is_file_inside, repository_root, require_inside
from memqos.adapters.repository.helm import CHART_FILE, CHART_PARTS, Chart
from memqos.adapters.repository.kustomize import Kustomization, KustomizationLoader, Patch
from memqos.adapters.repository.tools import POLL_SECONDS
from memqos.errors import InputError, MemqosError, YAMLSyntaxError, redact_urls
from memqos.findings import Finding, Note, Report
from memqos.formats.documents import Document
from memqos.formats.fields import lookup
from memqos.manifests.chart import lacks_name
from memqos.manifests.kustomization import (
    KUSTOMIZATIONS,
    is_component,
    is_flux_object,
    is_leftover_patch,
)
from memqos.manifests.manifest_set import ManifestSet, with_unique_paths
from memqos.manifests.objects import is_manifest
from memqos.manifests.reader import Entry, ReadOptions, Role, read_manifests
from memqos.manifests.rendering import (
    Cause,
    RenderError,
    is_template_error,
    not_rendered,
    target_kind,
)


#: Directories with these names, and hidden ones, are read only if they are named as a path.
SKIPPED_DIRECTORIES = ("node_modules", "testdata", "vendor")
_MAX_PARALLEL_TOOLS = 8
_Renderable = Union[Chart, Kustomization]


@define
class Scan:
    """The manifests in a list of files and directories, as separate targets.

    Call `read`, and then exhaust `render`. A problem with something that was found in a directory
    does not raise an error; it is listed in `report`.

    Attributes:
        options: How to read the manifests of each target.
        exclude: Glob patterns for files and directories to skip. A pattern with a slash is a path
            from the working directory. Any other pattern matches a name at any depth.
        chart_values: For a chart's directory, the values files of each way to render it.
        verbose: Whether `report` names all files that were not checked, instead of the first few.
        settings_files: The files that the caller reads itself, such as a baseline. They are not
            reported as skipped.
        targets: The manifests of each target, by name. The name of the plain manifests is empty.
        patches: The patches of each rendered target.
        documents: The content of each input of a target that may state memory, by file.
    """

    options: ReadOptions
    exclude: Sequence[str] = ()
    chart_values: Mapping[str, Sequence[tuple[str, ...]]] = Factory(dict)
    verbose: bool = False
    settings_files: Sequence[str] = ()
    targets: dict[str, ManifestSet] = Factory(dict)
    patches: dict[str, tuple[Patch, ...]] = Factory(dict)
    documents: dict[str, list[Document]] = Factory(dict)
    _paths: Sequence[str] = ()  # as the user named them
    # Each file that was found, with the real path of its repository.
    _files: dict[str, str] = Factory(dict)
    _chart_parts: dict[str, str] = Factory(dict)
    _names: dict[str, str] = Factory(dict)  # the name that a file is reported under, by real path
    _inputs: dict[str, str] = Factory(dict)  # the `_files` that a kustomization refers to
    _charts: list[Chart] = Factory(list)
    _subcharts: list[Chart] = Factory(list)
    _kustomizations: dict[str, Kustomization] = Factory(dict)
    _components: list[Kustomization] = Factory(list)
    # The real paths of the files that belong to kustomizations, and of their directories.
    _claimed: set[str] = Factory(set)
    # The files that rendered objects came from, and those of excluded kustomizations.
    _accounted: set[str] = Factory(set)
    # What a target uses or refers to, and is therefore not planned by itself.
    _included: set[str] = Factory(set)
    _unplanned: set[str] = Factory(set)  # other inputs that may define pods
    _unread: set[str] = Factory(set)  # other files whose amounts were not checked
    _excluded: set[str] = Factory(set)  # absolute paths, with the directories of excluded charts
    _kinds: dict[str, str] = Factory(dict)  # the noun for each target and template, by name
    _unrendered: set[str] = Factory(set)  # the names of targets and templates
    _unrendered_files: set[str] = Factory(set)  # what those targets are made from
    _warnings: dict[str, Finding] = Factory(dict)  # about `_unrendered`, by name
    _syntax_errors: dict[str, MemqosError | None] = Factory(dict)
    _unchecked: list[Note] = Factory(list)
    _skipped: dict[str, list[str]] = Factory(dict)
    _omissions: Omissions = Factory(Omissions)

    def read(
        self,
        names: Sequence[str],
        *,
        allow_empty: bool = False,
        track: Callable[[Iterator[Entry]], Iterable[Entry]] = iter,
    ) -> None:
        """Search directories and read plain manifests.

        Args:
            names: Files, directories, or ``-`` for standard input.
            allow_empty: Whether a named file may have no documents.
            track: Wraps the documents, to report progress.

        Raises:
            MemqosError: A named file cannot be read or parsed.
        """

        def on_error(entry: Entry, error: InputError) -> None:
            if entry.role is Role.OBJECTS:  # The user named the file.
                raise error from None
            self._fail_file(entry.source, error)

        self._paths = names
        entries = track(self._plain_entries(names, allow_empty=allow_empty))
        plain = read_manifests(entries, self.options, on_error=on_error)
        self._count_as_used(item.source for item in plain.amounts if item.owner is None)
        self._count_as_used(file for chart in self._charts for file in chart.values)
        self._count_as_used(self.settings_files)
        self.targets[""] = evolve(plain, omitted=self._omissions.report(verbose=self.verbose))

    def render(self) -> Generator[None, None, None]:
        """Render the charts and top-level kustomizations in parallel, yielding after each.

        If an overlay does not render, its bases take its place, as they do once it is excluded.
        So does a subchart that no chart has rendered. Closing the generator stops the tools.
        """
        if self._charts or self._subcharts or self._kustomizations:
            yield from self._render_targets()
        accounted = set(map(os.path.realpath, self._accounted))
        self._read_amounts(accounted)
        unparsed = {file: self._files[file] for file in self._omissions.unparsed}
        for file, root in {**unparsed, **self._inputs, **self._chart_parts}.items():
            if os.path.realpath(file) in accounted:
                continue
            if self._may_define_pods(file, root):
                self._unplanned.add(file)
            elif not (self.documents.get(file) or file in self._unrendered_files):
                with suppress(MemqosError):  # The target that needs the file reports this.
                    if has_unparsed_amounts(require_inside(file, root)):
                        self._unread.add(file)
        self.targets = with_unique_paths(self.targets)

    def mark_in_use(self, files: Iterable[str]) -> None:
        """Do not report these kubelet configurations as ignored if they were also found."""
        in_use = set(map(os.path.realpath, files))
        found = self.plain.config_files.items()
        ignored = {file: kind for file, kind in found if os.path.realpath(file) not in in_use}
        self.targets[""] = evolve(self.plain, config_files=ignored)

    @property
    def has_paths(self) -> bool:
        """Whether any file or directory was named."""
        return bool(self._paths)

    @property
    def shortfall(self) -> Note | None:
        """The note in `report` that counts the targets that were not rendered, if any."""
        if not self._unrendered:
            return None
        count, kinds = len(self._kinds), sorted(set(self._kinds.values()))
        total = f"{count:,} {join_words([kind if count == 1 else f'{kind}s' for kind in kinds])}"
        verb = "was" if len(self._unrendered) == 1 else "were"
        return Note(f"{len(self._unrendered)} of {total} {verb} not rendered", is_essential=True)

    @property
    def plain(self) -> ManifestSet:
        """The manifests that needed no rendering."""
        return self.targets[""]

    @property
    def render_count(self) -> int:
        """The number of targets that `render` renders if none of them fails."""
        return len(self._charts) + len(_take_top_level(dict(self._kustomizations)))

    @property
    def report(self) -> Report:
        """What was not rendered, what could not be checked, and what was skipped."""
        notes = [
            Note(
                f"skipped {counted(len(paths), noun)}: {format_names(paths)}",
                skipped=(len(paths), noun.rpartition(" ")[2]),
            )
            for noun, paths in self._skipped.items()
        ]
        templates = self._chart_templates(self._unread)
        for label, paths in (
            (
                "these bases, components or subcharts were rendered only as part of their parents",
                self._included,
            ),
            ("these Helm or Kustomize inputs were not planned by themselves", self._unplanned),
            (
                "these files cannot be parsed, so their requests and limits were not checked",
                self._unread - templates,
            ),
            (
                (
                    "these Helm templates are probably disabled by the chart's values, so their "
                    "requests and limits were not checked"
                ),
                templates,
            ),
        ):
            listed = list_paths(label, None, paths, complete=self.verbose)
            notes += (evolve(note, is_essential=True) for note in listed)
        notes += filter(None, [self.shortfall])
        findings = (self._warnings[name] for name in sorted(self._warnings))
        return Report(findings=findings, notes=notes, unchecked=self._unchecked)

    def _count_as_used(self, files: Iterable[str]) -> None:
        """Do not report the documents of these files as skipped."""
        used = {os.path.realpath(file) for file in set(files) if "\0" not in file}
        skipped = self._omissions.documents
        skipped[:] = [file for file in skipped if os.path.realpath(file) not in used]

    def _chart_templates(self, files: Iterable[str]) -> set[str]:
        """Return the files that are in the templates directory of a chart."""
        directories = {
            os.path.abspath(os.path.join(chart.directory, "templates"))
            for chart in (*self._charts, *self._subcharts)
        }
        return {file for file in files if directories & set(_parents(os.path.abspath(file)))}

    def _plain_entries(self, names: Iterable[str], *, allow_empty: bool) -> Iterator[Entry]:
        for name in names:
            if name != "-" and os.path.isdir(name):
                yield from self._search(name)
            elif self._name_of(name) == name:
                yield from named_entries(name, self.options, allow_empty=allow_empty)
        used = set().union(*(item.paths for item in self._kustomizations.values()))
        for component in self._components:
            if os.path.realpath(component.directory) in used:
                self._included.add(component.directory)
            else:
                self._unplanned.add(component.directory)  # Kustomize can build it by itself.
                self._skip("unused component", component.directory)
        for file in sorted([*self._files, *self._chart_parts], key=os.path.islink):
            self._name_of(file)  # A file's own name comes before those of links to it.
        for file, root in self._files.items():
            try:
                yield from self._file_entries(file, root)
            except MemqosError as error:
                self._fail_file(file, error)

    def _search(self, top: str) -> Iterator[Entry]:
        """Find the files and targets in a directory, and yield each kustomization file."""
        root = repository_root(top)
        loader = KustomizationLoader(root)
        # Each directory, and whether it is one of the parts of a chart or below one.
        pending = [(os.path.normpath(top), False)]
        while pending:
            directory, in_chart = pending.pop()
            try:
                entries = {entry.name: entry for entry in os.scandir(directory)}
            except OSError as error:
                self._fail(str(host_io_error(directory, error)))
                continue
            markers = {
                name
                for name in (CHART_FILE, *KUSTOMIZATIONS)
                if name in entries and not os.path.isdir(entries[name])
            }
            if CHART_FILE in markers:
                self._add_chart(directory, root)
            if markers.intersection(KUSTOMIZATIONS) and not in_chart:
                yield from self._add_kustomization(loader.load(directory))
            subdirectories = []
            for name, entry in sorted(entries.items()):
                path = os.path.normpath(entry.path)
                is_directory = entry.is_dir(follow_symlinks=False)
                is_part = in_chart or (CHART_FILE in markers and name in CHART_PARTS)
                if name == ".git":
                    continue
                if self._is_excluded(path):
                    self._skip("excluded path", path)
                    self._excluded.add(os.path.abspath(path))
                elif is_directory and (name.startswith(".") or name in SKIPPED_DIRECTORIES):
                    self._skip("hidden, vendor or test data folder", path)
                elif is_directory:
                    subdirectories.append((path, is_part))
                elif entry.is_symlink() and os.path.isdir(path):
                    self._skip("directory link", path)
                elif name.endswith(EXTENSIONS) or (is_part and name in KUSTOMIZATIONS):
                    (self._chart_parts if is_part else self._files)[path] = root
                elif name not in KUSTOMIZATIONS and not is_part:
                    self._omissions.files.append(path)
            pending += reversed(subdirectories)

    def _add_chart(self, directory: str, root: str) -> None:
        chart = Chart(directory, root)
        if self._is_excluded(chart.file):
            self._excluded.add(os.path.abspath(directory))
            return
        if chart.is_library():
            self._skip("library chart", directory)
            return
        real = os.path.realpath(directory)
        listed = [
            sets for path, sets in self.chart_values.items() if os.path.realpath(path) == real
        ]
        is_subchart = chart.parent is not None and chart.parent.file in self._chart_parts
        charts = self._subcharts if is_subchart and not listed else self._charts
        for values in listed[0] if listed else [()]:
            if (variant := Chart(directory, root, values)) not in charts:
                charts.append(variant)

    def _add_kustomization(self, item: Kustomization) -> Iterator[Entry]:
        if is_flux_object(item.data):
            return
        real = os.path.realpath(item.directory)
        self._claimed |= {real, os.path.realpath(item.file), *item.paths}
        if self._is_excluded(item.file):
            self._accounted |= item.paths
            return
        if item.document:  # for its inline patches and Helm values
            yield Entry(item.document, item.file, Role.AMOUNTS)
        if is_component(item.data):
            self._components.append(item)
        else:
            self._kustomizations[real] = item

    def _is_excluded(self, path: str) -> bool:
        if not self.exclude:
            return False
        names = (os.path.relpath(path), os.path.abspath(path))
        return any(
            any(fnmatchcase(name, os.path.normpath(pattern)) for name in names)
            if "/" in pattern.rstrip("/")
            else fnmatchcase(os.path.basename(path), pattern.rstrip("/"))
            for pattern in self.exclude
        )

    def _file_entries(self, file: str, root: str) -> Iterator[Entry]:
        real = os.path.realpath(file) if self._claimed else file
        if real in self._claimed:
            if os.path.basename(file) not in KUSTOMIZATIONS:
                self._inputs[file] = root
            return
        if os.path.islink(file):
            try:
                require_inside(file, root)
            except InputError as error:
                raise InputError(f"the link {error.message}") from None
        # A subchart is often someone else's, and can load a template from any of its files.
        in_subchart = any(file.startswith(f"{chart.directory}/") for chart in self._subcharts)
        if in_subchart and b"{{" in read_file(file):
            self._chart_parts[file] = root
            return
        may_be_patch = bool(self._claimed) and not self._claimed.isdisjoint(_parents(real))
        if self._name_of(file) != file:
            yield from self._policy_entries(file)
            return
        for entry in found_entries(file, self._omissions, Role.DESIRED_STATE, self.options):
            is_object = entry.role is Role.DESIRED_STATE
            if is_object and may_be_patch and is_leftover_patch(entry.document.data):
                self._skip("unused patch document", file)
                yield entry._replace(role=Role.AMOUNTS)
            else:
                yield entry

    def _name_of(self, file: str) -> str:
        """Return the one name of a file that several paths lead to: the first that was seen."""
        if file == "-" or "\0" in file:  # Neither is the name of a file.
            return file
        return self._names.setdefault(os.path.realpath(file), file)

    def _policy_entries(self, link: str) -> Iterator[Entry]:
        """Yield the objects in a repeated file that also apply to the directory of the link."""
        with suppress(MemqosError):  # It is reported under the name of the file.
            for entry in found_entries(link, Omissions(), Role.DESIRED_STATE):
                if lookup(entry.document.data, "kind") in ("LimitRange", "RuntimeClass"):
                    yield entry

    def _read_amounts(self, accounted: Container[str]) -> None:
        """Add the requests and limits in values files, bases, patches and generator inputs."""
        inputs = {
            file: root
            for file, root in self._chart_parts.items()
            if os.path.basename(file) == "values.yaml"
            or file in self._unrendered_files
            or os.path.realpath(file) in accounted
        }
        targets: list[_Renderable] = [
            *self._charts,
            *self._kustomizations.values(),
            *self._components,
        ]
        for target in targets:
            inputs |= dict.fromkeys(self._inputs_of(target), target.root)
        for file, root in sorted(inputs.items()):
            if not file.endswith(EXTENSIONS) or self._is_left_out(file):
                continue
            name = self._name_of(file)
            is_plain = name in self._files and name not in self._inputs
            if not (
                is_plain or name in self.documents or os.path.basename(name) in KUSTOMIZATIONS
            ):
                with suppress(MemqosError):  # The target that needs the file reports this.
                    require_inside(file, root)
                    self.documents[name] = documents_with_memory(file)
        stated = read_manifests(
            entry
            for file, documents in self.documents.items()
            for entry in amount_entries(documents, file)
        )
        self.targets[""] = evolve(self.plain, amounts=self.plain.amounts + stated.amounts)

    def _inputs_of(self, target: _Renderable) -> set[str]:
        """Return the files that a target refers to, named as the search names them."""
        if isinstance(target, Kustomization):
            return set(map(target.shown, target.files.values()))
        shown = os.path.abspath if os.path.isabs(target.directory) else os.path.relpath
        return set(map(shown, target.values))

    def _is_left_out(self, file: str) -> bool:
        """Return whether a file is excluded, or is in a directory that the search excluded."""
        parents = _parents(os.path.abspath(file))
        return self._is_excluded(file) or not self._excluded.isdisjoint(parents)

    def _may_define_pods(self, file: str, root: str) -> bool:
        """Return whether a file that no target has output would be a workload by itself."""
        if os.path.basename(file) in KUSTOMIZATIONS:  # among the parts of a chart
            return True
        try:
            real = require_inside(file, root)
            documents = self.documents.get(file) or (
                entry.document for entry in found_entries(real, Omissions(), Role.OBJECTS)
            )
            for document in documents:
                is_object = is_manifest(document.data) and not is_leftover_patch(document.data)
                if is_object and read_manifests([Entry(document, file)]).definitions:
                    return True
        except MemqosError as error:
            # The values can turn off a template. kubectl accepts what else memqos rejects.
            is_invalid_yaml = isinstance(error, (RenderError, YAMLSyntaxError))
            is_template = is_invalid_yaml or is_template_error(error)
            return not is_template or file not in self._chart_parts
        return False

    def _render_targets(self) -> Iterator[None]:
        from concurrent.futures import ThreadPoolExecutor, wait  # noqa: PLC0415 - slow to import

        pending, subcharts = dict(self._kustomizations), list(self._subcharts)
        charts = self._charts or _take_outermost(subcharts)
        stop = Event()
        pool = ThreadPoolExecutor(min(os.cpu_count() or 1, _MAX_PARALLEL_TOOLS))
        try:
            while batch := list[_Renderable]([*charts, *_take_top_level(pending)]):
                jobs = [(target, pool.submit(target.render, stop)) for target in batch]
                while jobs:  # Drop each output as soon as it has been read.
                    target, job = jobs.pop(0)
                    # Python handles a signal that arrives just before a wait only after that wait.
                    while not job.done():
                        wait([job], POLL_SECONDS)
                    if self._add_rendered(target, job.result) and isinstance(
                        target, Kustomization
                    ):
                        bases = pending.keys() & target.paths
                        self._included.update(pending.pop(key).directory for key in bases)
                    yield
                rendered = [chart for chart in subcharts if chart.file in self._accounted]
                self._included.update(chart.directory for chart in rendered)
                subcharts = [chart for chart in subcharts if chart not in rendered]
                charts = _take_outermost(subcharts)
        finally:
            stop.set()
            pool.shutdown(cancel_futures=True)

    def _add_rendered(self, target: _Renderable, output: Callable[[], bytes]) -> bool:
        """Read the output of a target, and return whether it has rendered."""
        source_files = {target.file, *self._inputs_of(target)}
        if isinstance(target, Chart):
            top = os.path.join(target.directory, "").removeprefix("./")
            source_files |= {file for file in self._chart_parts if file.startswith(top)}
        name = target.name
        # A chart and a kustomization can share a directory. A file must not pass for a target.
        if name in self.targets or name in self._unrendered or os.path.isfile(name):
            name = target.file
        self._kinds[name] = target_kind(target.file)
        sources = set()

        def entries() -> Iterator[Entry]:
            for document in target.documents(output()):
                sources.add(document.template or target.file)
                yield Entry(document, name, Role.DESIRED_STATE)

        def on_error(entry: Entry, error: InputError) -> None:
            where = f"{entry.document.template}, rendered for {name}: {error.path or '$'}"
            if is_template_error(error) and not self._is_requested(target):
                self._add_template(entry.document.template or name, f"{where}: {error.message}")
            elif (
                isinstance(target, Chart)
                and error.path == "$.metadata.name"
                and lacks_name(entry.document)
            ):
                message = f"{entry.document.template} needs a value for metadata.name"
                self._fail_target(target, name, RenderError(message, Cause.HELM))
            else:
                self._fail(f"{where}: {error.message}")

        try:
            rendered = read_manifests(
                entries(),
                self.options,
                source_files=map(self._name_of, source_files),
                on_error=on_error,
            )
        except MemqosError as error:
            self._fail_target(target, name, error)
            self._unrendered_files |= source_files
            return False
        self._accounted |= sources
        if isinstance(target, Chart):
            origins = {item.origin for item in rendered.definitions.values() if item.origin}
            templates = {file: target.read_template(file, self._name_of) for file in origins}
            rendered = evolve(rendered, templates=templates)
        # One note then lists the unknown kinds of all targets.
        unknown_kinds = Counter(self.plain.unknown_kinds) + Counter(rendered.unknown_kinds)
        self.targets[""] = evolve(self.plain, unknown_kinds=unknown_kinds)
        amounts = (item for item in rendered.amounts if not self._is_left_out(item.origin or name))
        self.targets[name] = evolve(
            rendered, amounts=tuple(amounts), unknown_kinds={}, description=_describe(target)
        )
        self.patches[name] = () if isinstance(target, Chart) else tuple(target.patches.values())
        return True

    def _fail_target(self, target: _Renderable, name: str, error: MemqosError) -> None:
        """Record why a target did not render. That is a warning only if the search found it."""
        self._unrendered.add(name)
        if isinstance(error, RenderError) and not self._is_requested(target):
            broken = self._syntax_error(target)
            if broken is None:
                self._warnings[name] = not_rendered(name, target.file, error)
                return
            error = broken
        self._fail(f"{self._kinds[name]} {name} was not rendered: {error}")

    def _is_requested(self, target: _Renderable) -> bool:
        """Return whether the user named the directory of a target, or listed it as a chart."""
        listed = self.chart_values if isinstance(target, Chart) else ()
        requested = map(os.path.realpath, (*self._paths, *listed))
        return os.path.realpath(target.directory) in requested

    def _syntax_error(self, target: _Renderable) -> MemqosError | None:
        """Return the error of a resource, patch or values file whose amounts cannot be checked."""
        is_chart = isinstance(target, Chart)
        if isinstance(target, Chart):
            files = [os.path.normpath(os.path.join(target.directory, "values.yaml"))]
        else:
            files = sorted(map(target.shown, target.manifests))
        for file in files:
            if file not in self._syntax_errors and is_file_inside(file, target.root):
                self._syntax_errors[file] = syntax_error(file, allow_repeated_keys=is_chart)
            if self._syntax_errors.get(file) and not self._is_left_out(file):
                return self._syntax_errors[file]
        return None

    def _fail_file(self, file: str, error: MemqosError) -> None:
        """Record why a file that the search found, or one of its documents, was not read."""
        if isinstance(error, RenderError) or is_template_error(error):
            self._add_template(file, str(error))
        else:
            self._fail(str(error))

    def _add_template(self, file: str, message: str) -> None:
        self._unrendered.add(file)
        self._kinds.setdefault(file, target_kind(file))
        error = RenderError(message, Cause.TEMPLATE)
        self._warnings.setdefault(file, not_rendered(file, file, error))

    def _fail(self, message: str) -> None:
        self._unchecked.append(Note(redact_urls(message)))

    def _skip(self, noun: str, path: str) -> None:
        self._skipped.setdefault(noun, []).append(path)


def _describe(target: _Renderable) -> str:
    """Name a chart with its values files, or a kustomization, for use in a sentence."""
    directory = "the current directory" if target.directory == "." else target.directory
    description = f"the {target_kind(target.file)} in {directory}"
    if isinstance(target, Chart) and target.values:
        description += f", rendered with {join_words(target.values)}"
    return description


def _take_top_level(pending: dict[str, Kustomization]) -> list[Kustomization]:
    """Remove and return the kustomizations that no other refers to. In a cycle, take all."""
    bases = set().union(*(item.paths for item in pending.values()))
    keys = [key for key in pending if key not in bases] or list(pending)
    return [pending.pop(key) for key in keys]


def _take_outermost(pending: list[Chart]) -> list[Chart]:
    """Remove and return the charts with the shortest paths, which cannot contain each other."""
    depth = min((chart.file.count("/") for chart in pending), default=0)
    taken = [chart for chart in pending if chart.file.count("/") == depth]
    pending[:] = [chart for chart in pending if chart not in taken]
    return taken


def _parents(path: str) -> Iterator[str]:
    while (parent := os.path.dirname(path)) != path:
        yield parent
        path = parent
