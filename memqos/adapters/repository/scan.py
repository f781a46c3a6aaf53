"""Read the targets to plan: plain manifests, top-level kustomizations and Helm charts.

The output of a tool decides what is part of its target.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Callable, Container, Generator, Iterable, Iterator, Sequence
from contextlib import suppress
from threading import Event
from typing import Union

from attrs import Factory, define, evolve

from memqos.adapters.fs.files import read_file
from memqos.adapters.manifests import (
    EXTENSIONS,
    amount_entries,
    cannot_render_pods,
    documents_with_memory,
    found_entries,
    has_unparsed_amounts,
    named_entries,
    syntax_error,
)
from memqos.adapters.repository.boundary import is_file_inside, require_inside
from memqos.adapters.repository.discovery import Inventory
from memqos.adapters.repository.helm import Chart
from memqos.adapters.repository.kustomize import Kustomization, Patch
from memqos.adapters.repository.tools import POLL_SECONDS
from memqos.base.wording import join_words
from memqos.errors import InputError, MemqosError
from memqos.formats.documents import Document
from memqos.formats.fields import lookup
from memqos.manifests.file_roles import (
    FileRole,
    classify,
    is_below,
    is_kustomization_file,
    may_define_pods,
)
from memqos.manifests.kustomization import (
    is_leftover_patch,
)
from memqos.manifests.manifest_set import ManifestSet, with_unique_paths
from memqos.manifests.reader import Entry, ReadOptions, Role, read_manifests
from memqos.manifests.rendering import (
    target_kind,
)
from memqos.manifests.scan_record import (
    Failure,
    Omissions,
    RenderTarget,
    ScanRecord,
    SkipReason,
    file_failure,
    output_failure,
    scan_report,
)
from memqos.reporting.findings import Report


_MAX_PARALLEL_TOOLS = 8
_Renderable = Union[Chart, Kustomization]


@define
class Scan:
    """The manifests in a list of files and directories, as separate targets.

    Call `read`, and then exhaust `render`. A problem with something that was found in a directory
    does not raise an error; it is listed in `report`.

    Attributes:
        options: How to read the manifests of each target.
        inventory: Searches the directories.
        verbose: Whether `report` has all details; see `scan_report`.
        settings_files: The files that the caller reads itself, such as a baseline. They are not
            reported as skipped.
        targets: The manifests of each target, by name. The name of the plain manifests is empty.
        patches: The patches of each rendered target.
        documents: The content of each input of a target that may state memory, by file.
        record: What became of everything else.
    """

    options: ReadOptions
    inventory: Inventory = Factory(Inventory)
    verbose: bool = False
    settings_files: Sequence[str] = ()
    targets: dict[str, ManifestSet] = Factory(dict)
    patches: dict[str, tuple[Patch, ...]] = Factory(dict)
    documents: dict[str, list[Document]] = Factory(dict)
    record: ScanRecord = Factory(ScanRecord)
    _paths: Sequence[str] = ()  # as the user named them
    _inputs: dict[str, str] = Factory(dict)  # the `Inventory.files` with `FileRole.INPUT`
    _rendered_files: set[str] = Factory(set)  # what the rendered objects came from
    _unrendered_files: set[str] = Factory(set)  # what the targets that failed are made from
    _syntax_errors: dict[str, MemqosError | None] = Factory(dict)  # a cache, by file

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
            self._add_failure(entry.source, error)

        self._paths = names
        entries = track(self._plain_entries(names, allow_empty=allow_empty))
        plain = read_manifests(entries, self.options, on_error=on_error)
        self._count_as_used(item.source for item in plain.amounts if item.owner is None)
        self._count_as_used(file for chart in self.inventory.charts for file in chart.values)
        self._count_as_used(self.settings_files)
        self.targets[""] = evolve(
            plain, omitted=self.record.omissions.report(verbose=self.verbose)
        )

    def render(self) -> Generator[None, None, None]:
        """Render the charts and top-level kustomizations in parallel, yielding after each.

        If an overlay does not render, its bases take its place, as they do once it is excluded.
        So does a subchart that no chart has rendered. Closing the generator stops the tools.
        """
        if self.inventory.charts or self.inventory.subcharts or self.inventory.kustomizations:
            yield from self._render_targets()
        accounted = {*map(os.path.realpath, self._rendered_files), *self.inventory.excluded_inputs}
        self._read_amounts(accounted)
        self._record_leftovers(accounted)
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
    def plain(self) -> ManifestSet:
        """The manifests that needed no rendering."""
        return self.targets[""]

    @property
    def render_count(self) -> int:
        """The number of targets that `render` renders if none of them fails."""
        top_level = _take_top_level(dict(self.inventory.kustomizations))
        return len(self.inventory.charts) + len(top_level)

    @property
    def report(self) -> Report:
        """What was not rendered, what could not be checked, and what was skipped."""
        return scan_report(self.record, verbose=self.verbose)

    def _count_as_used(self, files: Iterable[str]) -> None:
        """Do not report the documents of these files as skipped."""
        used = {os.path.realpath(file) for file in set(files) if "\0" not in file}
        skipped = self.record.omissions.documents
        skipped[:] = [file for file in skipped if os.path.realpath(file) not in used]

    def _plain_entries(self, names: Iterable[str], *, allow_empty: bool) -> Iterator[Entry]:
        for name in names:
            if name != "-" and os.path.isdir(name):
                for item in self.inventory.search(name, self.record):
                    if item.document:  # for its inline patches and Helm values
                        yield Entry(item.document, item.file, Role.AMOUNTS)
            elif self.inventory.name_of(name) == name and not self.inventory.is_output(name):
                yield from named_entries(name, self.options, allow_empty=allow_empty)
        used = set().union(*(item.paths for item in self.inventory.kustomizations.values()))
        for component in self.inventory.components:
            if os.path.realpath(component.directory) in used:
                self.record.skip(component.directory, SkipReason.INCLUDED)
            else:  # Kustomize can build it by itself.
                self.record.skip(component.directory, SkipReason.UNPLANNED)
                self.record.skip(component.directory, SkipReason.UNUSED_COMPONENT)
        found = [*self.inventory.files, *self.inventory.chart_parts]
        for file in sorted(found, key=os.path.islink):
            self.inventory.name_of(file)  # A file's own name comes before those of links to it.
        for file, root in self.inventory.files.items():
            try:
                yield from self._file_entries(file, root)
            except MemqosError as error:
                self._add_failure(file, error)

    def _add_failure(self, file: str, error: MemqosError) -> None:
        """Record an error in a file that the search found, unless it is a harmless template."""
        failure = file_failure(file, error)
        if failure.target and not self.options.strict and cannot_render_pods(file):
            self.record.omissions.documents.append(file)
        else:
            self.record.failures.append(failure)

    def _file_entries(self, file: str, root: str) -> Iterator[Entry]:
        claimed = self.inventory.claimed
        role = classify(file, os.path.realpath(file), claimed) if claimed else FileRole.PLAIN
        if role is FileRole.KUSTOMIZATION:
            return
        if role is FileRole.INPUT:
            self._inputs[file] = root
            return
        if os.path.islink(file):
            try:
                require_inside(file, root)
            except InputError as error:
                raise InputError(f"the link {error.message}") from None
        # A subchart is often someone else's, and can load a template from any of its files.
        in_subchart = any(
            file.startswith(f"{chart.directory}/") for chart in self.inventory.subcharts
        )
        if in_subchart and b"{{" in read_file(file):
            self.inventory.chart_parts[file] = root
            return
        if self.inventory.name_of(file) != file:
            yield from _policy_entries(file)
            return
        for entry in found_entries(file, self.record.omissions, Role.DESIRED_STATE, self.options):
            is_object = entry.role is Role.DESIRED_STATE
            if is_object and role is FileRole.UNLISTED and is_leftover_patch(entry.document.data):
                self.record.skip(file, SkipReason.UNUSED_PATCH)
                yield entry._replace(role=Role.AMOUNTS)
            elif is_object or not self.inventory.is_for_unit_tests(file):  # Tests make up sizes.
                yield entry

    def _read_amounts(self, accounted: Container[str]) -> None:
        """Add the requests and limits in values files, bases, patches and generator inputs."""
        inputs = {
            file: root
            for file, root in self.inventory.chart_parts.items()
            if os.path.basename(file) == "values.yaml"
            or file in self._unrendered_files
            or os.path.realpath(file) in accounted
        }
        targets: list[_Renderable] = [
            *self.inventory.charts,
            *self.inventory.kustomizations.values(),
            *self.inventory.components,
        ]
        for target in targets:
            inputs |= dict.fromkeys(_inputs_of(target), target.root)
        for file, root in sorted(inputs.items()):
            if not file.endswith(EXTENSIONS) or self.inventory.is_left_out(file):
                continue
            name = self.inventory.name_of(file)
            is_plain = name in self.inventory.files and name not in self._inputs
            if not (is_plain or name in self.documents or is_kustomization_file(name)):
                with suppress(MemqosError):  # The target that needs the file reports this.
                    require_inside(file, root)
                    self.documents[name] = documents_with_memory(file)
        stated = read_manifests(
            entry
            for file, documents in self.documents.items()
            for entry in amount_entries(documents, file)
        )
        self.targets[""] = evolve(self.plain, amounts=self.plain.amounts + stated.amounts)

    def _record_leftovers(self, accounted: Container[str]) -> None:
        """Record the files with pods, requests or limits that are in the output of no target."""
        found = self.inventory
        unparsed = {file: found.files[file] for file in self.record.omissions.unparsed}
        templates = found.template_directories
        for file, root in {**unparsed, **self._inputs, **found.chart_parts}.items():
            if os.path.realpath(file) in accounted:
                continue
            documents = self.documents.get(file) or _read_documents(file, root)
            if may_define_pods(file, documents, in_chart=file in found.chart_parts):
                self.record.skip(file, SkipReason.UNPLANNED)
            elif not (self.documents.get(file) or file in self._unrendered_files):
                is_template = is_below(os.path.abspath(file), templates)
                reason = SkipReason.DISABLED_TEMPLATE if is_template else SkipReason.UNPARSED
                with suppress(MemqosError):  # The target that needs the file reports this.
                    if has_unparsed_amounts(require_inside(file, root)):
                        self.record.skip(file, reason)

    def _render_targets(self) -> Iterator[None]:
        from concurrent.futures import ThreadPoolExecutor, wait  # noqa: PLC0415 - slow to import

        pending, subcharts = dict(self.inventory.kustomizations), list(self.inventory.subcharts)
        charts = self.inventory.charts or _take_outermost(subcharts)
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
                        for base in pending.keys() & target.paths:
                            self.record.skip(pending.pop(base).directory, SkipReason.INCLUDED)
                    yield
                rendered = [chart for chart in subcharts if chart.file in self._rendered_files]
                for chart in rendered:
                    self.record.skip(chart.directory, SkipReason.INCLUDED)
                subcharts = [chart for chart in subcharts if chart not in rendered]
                charts = _take_outermost(subcharts)
        finally:
            stop.set()
            pool.shutdown(cancel_futures=True)

    def _add_rendered(self, target: _Renderable, output: Callable[[], bytes]) -> bool:
        """Read the output of a target, and return whether it has rendered."""
        source_files = {target.file, *_inputs_of(target)}
        if isinstance(target, Chart):
            top = os.path.join(target.directory, "").removeprefix("./")
            source_files |= {file for file in self.inventory.chart_parts if file.startswith(top)}
        name = target.name
        # A chart and a kustomization can share a directory. A file must not pass for a target.
        if name in self.record.targets or os.path.isfile(name):
            name = target.file
        render_target = RenderTarget(
            name, target.file, isinstance(target, Chart), self._is_requested(target)
        )
        self.record.targets[name] = render_target
        sources = set()

        def entries() -> Iterator[Entry]:
            for document in target.documents(output()):
                sources.add(document.template or target.file)
                yield Entry(document, name, Role.DESIRED_STATE)

        def on_error(entry: Entry, error: InputError) -> None:
            self._fail(target, output_failure(render_target, entry.document, error))

        try:
            rendered = read_manifests(
                entries(),
                self.options,
                source_files=map(self.inventory.name_of, source_files),
                on_error=on_error,
            )
        except MemqosError as error:
            self._fail(target, Failure(error, render_target))
            self._unrendered_files |= source_files
            return False
        self._rendered_files |= sources
        if isinstance(target, Chart):
            origins = {item.origin for item in rendered.definitions.values() if item.origin}
            templates = {
                file: target.read_template(file, self.inventory.name_of) for file in origins
            }
            rendered = evolve(rendered, templates=templates)
        # One note then lists the unknown kinds of all targets.
        unknown_kinds = Counter(self.plain.unknown_kinds) + Counter(rendered.unknown_kinds)
        self.targets[""] = evolve(self.plain, unknown_kinds=unknown_kinds)
        amounts = (
            item
            for item in rendered.amounts
            if not self.inventory.is_left_out(item.origin or name)
        )
        self.targets[name] = evolve(
            rendered, amounts=tuple(amounts), unknown_kinds={}, description=_describe(target)
        )
        self.patches[name] = () if isinstance(target, Chart) else tuple(target.patches.values())
        return True

    def _fail(self, target: _Renderable, failure: Failure) -> None:
        """Record a failure. A warning that the target did not render must not hide broken YAML."""
        if failure.warning() and failure.target in self.record.targets.values():
            failure = failure._replace(error=self._syntax_error(target) or failure.error)
        self.record.failures.append(failure)

    def _is_requested(self, target: _Renderable) -> bool:
        """Return whether the user named the directory of a target, or listed it as a chart."""
        listed = self.inventory.chart_values if isinstance(target, Chart) else ()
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
            if self._syntax_errors.get(file) and not self.inventory.is_left_out(file):
                return self._syntax_errors[file]
        return None


def _read_documents(file: str, root: str) -> Iterator[Document]:
    for entry in found_entries(require_inside(file, root), Omissions(), Role.OBJECTS):
        yield entry.document


def _policy_entries(link: str) -> Iterator[Entry]:
    """Yield the objects in a repeated file that also apply to the directory of the link."""
    with suppress(MemqosError):  # It is reported under the name of the file.
        for entry in found_entries(link, Omissions(), Role.DESIRED_STATE):
            if lookup(entry.document.data, "kind") in ("LimitRange", "RuntimeClass"):
                yield entry


def _inputs_of(target: _Renderable) -> set[str]:
    """Return the files that a target refers to, named as the search names them."""
    if isinstance(target, Kustomization):
        return set(map(target.shown, target.files.values()))
    shown = os.path.abspath if os.path.isabs(target.directory) else os.path.relpath
    return set(map(shown, target.values))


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
