"""Read the output of Helm or Kustomize into manifests, or record why there is none.

A correct repository can have targets that do not render, such as a chart with a required value,
so a problem is recorded instead of raised. The report later decides whether it is only a warning.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from attrs import evolve, frozen

from memqos.errors import InputError, MemqosError, MissingDependencyError, redact_url
from memqos.formats.documents import Document
from memqos.manifests.amounts import Sizes
from memqos.manifests.config_maps import ConfigMaps
from memqos.manifests.crds import without_schemas
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.names import PLACEHOLDER
from memqos.manifests.reader import Entry, Role, read_manifests
from memqos.reporting.advice import Command
from memqos.repository.charts.chart import Chart
from memqos.repository.charts.helm_output import helm_documents
from memqos.repository.files.errors import Cause, RenderError
from memqos.repository.kustomizations.kustomize_output import kustomize_documents
from memqos.repository.kustomizations.missing_parts import MissingPart
from memqos.repository.kustomizations.model import Kustomization
from memqos.repository.kustomizations.patched_objects import PatchedObjects
from memqos.repository.outcomes.missing_objects import read_missing_objects
from memqos.repository.outcomes.unknown_values import deployed_objects
from memqos.repository.problems import Identity, Problem, object_problem, render_problem
from memqos.repository.releases.declarations import declarations_in
from memqos.repository.releases.installed_objects import as_installed, without_crds
from memqos.repository.releases.model import Declaration, WrittenError, unbuilt_folder
from memqos.repository.releases.variables import SubstitutedSize
from memqos.repository.search.inventory import Inventory
from memqos.repository.targets import Target


class ToolOutput(NamedTuple):
    """What a tool has printed.

    Attributes:
        text: The objects.
        files: The files in a chart that it may name as sources.
        charts: The result for each of the `Target.charts`.
        with_switches_off: What Helm prints if the placeholders that can be switches are false.
        before_patches: What Helm has printed, if Kustomize has then made `text` from it.
        missing: What patches state about the objects that `text` lacks.
        missing_keys: What its objects lack, because generators merge into missing ones.
    """

    text: bytes
    files: frozenset[str] = frozenset()
    charts: Sequence[ToolOutput | MemqosError | None] = ()
    with_switches_off: bytes | None = None
    before_patches: bytes | None = None
    missing: PatchedObjects = PatchedObjects()
    missing_keys: Sequence[MissingPart] = ()


@frozen(eq=False)
class Outcome:
    """What became of a target.

    Attributes:
        target: The target.
        manifests: Its valid objects, or None if it was not rendered.
        problems: Why it was not rendered, or what is wrong with single objects.
        declarations: The deployers in its output, and the objects that those can refer to.
        used_files: The files that an object in its output came from.
        leaves_bare: Whether it failed because of its deployer, so that the bare files still count.
        build_failure: Why it failed, if those files lack at most its namespace and variables.
        sizes: The sizes in its output that variables have supplied.
        replaced_sizes: The sizes in the output of its chart that patches have removed.
        uncertain_files: The real paths of the patches with a value that a missing object may have,
            although its partial object lacks it.
        is_trial: Whether it has rendered, but only to show its problems. See `as_trials`.
    """

    target: Target
    manifests: ManifestSet | None = None
    problems: tuple[Problem, ...] = ()
    declarations: tuple[Declaration, ...] = ()
    used_files: frozenset[str] = frozenset()
    leaves_bare: bool = False
    build_failure: Problem | None = None
    sizes: Sequence[SubstitutedSize] = ()
    replaced_sizes: Sizes = frozenset()
    uncertain_files: frozenset[str] = frozenset()
    is_trial: bool = False

    @property
    def has_failed(self) -> bool:
        """Whether its tool has rejected it, or would have, and not only because of a deployer."""
        return not (self.manifests or self.leaves_bare or self.is_trial)

    @property
    def deployed_paths(self) -> set[str]:
        """The real paths of the bare files and kustomizations that it replaces."""
        source = self.target.deployment.source if self.target.deployment else None
        return {source.extent, *source.inputs.paths} if source and self.manifests else set()


def read_output(
    target: Target,
    output: ToolOutput | MemqosError,
    inventory: Inventory,
    kube_version: str | None,
) -> Outcome:
    """Return the outcome of a target, given what its tool has printed or raised."""
    if isinstance(output, MemqosError):
        outcome = _failure(target, output, inventory)
    else:
        outcome = _read_objects(target, output, inventory)
    problems = (
        item._replace(
            command=_command(target, item, kube_version),
            has_secrets=target.provenance.route.has_secrets,
        )
        for item in outcome.problems
    )
    return evolve(outcome, problems=tuple(problems))


def _failure(target: Target, error: MemqosError, inventory: Inventory) -> Outcome:
    deployment = target.deployment
    if deployment is None or deployment.source is None:
        errors = [error, *error.others] if isinstance(error, RenderError) else [error]
        return Outcome(
            target, None, tuple(render_problem(target.identity, each) for each in errors)
        )
    deployer = Identity.of_object(deployment.deployer)
    if isinstance(error, WrittenError):
        return Outcome(target, problems=(render_problem(deployer, error),), leaves_bare=True)
    if not deployment.source.is_listing:  # The bare kustomization would fail in the same way.
        bare = target.identity._replace(name=target.provenance.route.family)
        return Outcome(target, problems=(render_problem(bare, error),))

    error = error if isinstance(error, MissingDependencyError) else unbuilt_folder(error)
    problem = render_problem(deployer, error)
    if target.edits.patches or target.edits.components or not deployment.was_searched(inventory):
        return Outcome(target, problems=(problem,), leaves_bare=True)
    return Outcome(target, leaves_bare=True, build_failure=problem)


def documents_of(target: Target, output: ToolOutput, inventory: Inventory) -> Iterator[Document]:
    """Parse the output of a target. `Document.template` names the source of each document."""
    source = target.tool_input
    if not isinstance(source, Chart):
        text = without_schemas(output.text)
        documents = kustomize_documents(source, text, inventory.paths, target.file)
        namespace = target.deployment.folder.default_namespace if target.deployment else ""
        yield from (
            as_installed(item, namespace) if target.deployment else item for item in documents
        )
    elif source.installation is None:
        yield from helm_documents(without_schemas(output.text), source, output.files, target.file)
    else:
        text = without_crds(output.text)
        for document in helm_documents(text, source, output.files, target.file):
            yield as_installed(document, source.installation.namespace)


def _read_objects(target: Target, output: ToolOutput, inventory: Inventory) -> Outcome:
    problems: list[Problem] = []
    declarations: list[Declaration] = []
    sizes = list(target.sizes)
    used_files = set()
    provenance = target.provenance._replace(
        missing_parts=(*target.provenance.missing_parts, *output.missing_keys)
    )

    def parse(text: bytes) -> Iterator[Document]:
        return documents_of(target, output._replace(text=text), inventory)

    def entries() -> Iterator[Entry]:
        for item in deployed_objects(target, output.text, output.with_switches_off, parse):
            used_files.add(item.written.template or target.file)
            sizes.extend(item.sizes)
            found = declarations_in(item.written, provenance)
            declarations.extend(evolve(each, sizes=item.sizes) for each in found)
            problems.extend(item.problems)
            if item.checked:
                yield Entry(item.checked, target.name, Role.DESIRED_STATE)

    def on_error(entry: Entry, error: InputError) -> None:
        subject = _owner_of(entry.document.template or target.file, target, inventory)
        problems.append(object_problem(subject, entry.document, error))

    config_maps = ConfigMaps()
    names = map(inventory.name_of, target.source_files)
    try:
        manifests = read_manifests(
            entries(),
            inventory.options.read,
            source_files=names,
            on_error=on_error,
            config_maps=config_maps,
        )
        missing = read_missing_objects(target, output.missing, parse, config_maps, inventory)
    except MemqosError as error:
        if target.deployment:
            return _failure(target, unbuilt_folder(error), inventory)
        problems.append(render_problem(target.identity, error))
        return Outcome(target, None, tuple(problems), tuple(declarations))
    problems += (*missing.problems, *_remote_parts(target, inventory))
    manifests = _without_excluded(manifests, target, inventory)
    if target.chart:
        manifests = _without_unknown_namespaces(manifests)
    return Outcome(
        target,
        evolve(manifests, description=target.description, partial_objects=tuple(missing.objects)),
        tuple(problems),
        tuple(declarations),
        frozenset(used_files),
        sizes=[*sizes, *missing.sizes],
        uncertain_files=frozenset(missing.uncertain_files),
        replaced_sizes=_replaced_sizes(target, output, manifests, inventory),
    )


def _remote_parts(target: Target, inventory: Inventory) -> Iterator[Problem]:
    """Yield what was left out. A check that must see all pods cannot do without a resource."""
    subject = target.identity._replace(name=target.provenance.route.family or target.name)
    for part in target.provenance.missing_parts:
        url = redact_url(part.url)
        if part.has_any_objects and inventory.options.must_render:
            yield Problem.of(Cause.REMOTE, f"it refers to {url}, which is remote", subject)
        elif url:
            yield Problem.of(Cause.LEFT_OUT, url, subject)


def _replaced_sizes(
    target: Target, output: ToolOutput, patched: ManifestSet, inventory: Inventory
) -> Sizes:
    if output.before_patches is None or not target.deployer_patches:
        return frozenset()
    documents = documents_of(target, output._replace(text=output.before_patches), inventory)
    entries = (Entry(document, target.name, Role.DESIRED_STATE) for document in documents)
    try:
        before = read_manifests(entries, inventory.options.read, source_files=[target.file])
    except MemqosError:  # The sizes in the values are then checked as they are written.
        return frozenset()
    return before.sizes - patched.sizes


def _owner_of(file: str, target: Target, inventory: Inventory) -> Identity:
    """Return what a file of a target was rendered for.

    In a folder without a kustomization, that is the file, or the kustomization that includes it.
    """
    source, real = target.tool_input, inventory.paths.real(file)
    if isinstance(source, Chart) or not source.is_listing:
        return target.identity
    bases = filter(None, map(inventory.kustomizations.get, sorted(source.listed_paths)))
    owner = next((base.file for base in bases if real in base.inputs.paths), file)
    return target.identity._replace(name=owner, file=owner, is_requested=False)


def _without_excluded(manifests: ManifestSet, target: Target, inventory: Inventory) -> ManifestSet:
    """Drop the requests and limits of excluded files, which the tool has rendered too."""
    amounts = (
        amount
        for amount in manifests.amounts
        if not inventory.is_left_out(amount.origin or target.name)
    )
    findings = (
        finding
        for finding in manifests.findings
        if not (finding.location and inventory.is_left_out(finding.location.file))
    )
    return evolve(manifests, amounts=tuple(amounts), findings=tuple(findings))


def _without_unknown_namespaces(manifests: ManifestSet) -> ManifestSet:
    """Take "default", which Helm prints for no namespace, and a placeholder for unknown."""

    def is_known(namespace: str) -> bool:
        return namespace != "default" and PLACEHOLDER not in namespace

    definitions = {
        path: evolve(item, has_namespace=is_known(item.pod.namespace))
        for path, item in manifests.definitions.items()
    }
    policies = (
        evolve(item, has_namespace=is_known(item.namespace)) for item in manifests.policies
    )
    return evolve(manifests, definitions=definitions, policies=tuple(policies))


def _command(target: Target, problem: Problem, kube_version: str | None) -> Command:
    """Return the command that renders a target, or else reproduces or corrects its error."""
    source, error = target.tool_input, problem.error
    if isinstance(error, RenderError) and error.cause is Cause.OUTGROWN_LOCK and error.location:
        chart = posixpath.dirname(error.location.file) or "."
        return Command(("helm", "dependency", "update", _as_argument(chart)))
    directory = _as_argument(source.directory)
    if isinstance(source, Chart):
        values = (f"--values={file}" for file in source.values)
        version = [f"--kube-version={kube_version}"] if kube_version else []
        apis = (f"--api-versions={api}" for api in source.api_versions)
        return Command(("helm", "template", directory, *values, *version, *apis))
    # These options lift restrictions of Kustomize, so memqos suggests them, but never passes them.
    options = ["--enable-helm"] if source.needs_helm else []
    has_ksops = any(not part.url for part in source.inputs.missing_parts)
    if has_ksops or problem.cause is Cause.PLUGIN:
        options += ["--enable-alpha-plugins", "--enable-exec"]
    if problem.cause is Cause.OUTSIDE_FILE or (target.loads_any_file and _loads_distant(source)):
        options.append("--load-restrictor=LoadRestrictionsNone")
    return Command(("kustomize", "build", *options, directory))


def _loads_distant(source: Kustomization) -> bool:
    return any(original.distant_files for original in source.inputs.originals.values())


def _as_argument(path: str) -> str:
    return f"./{path}" if path.startswith("-") else path


def files_to_parse(outcome: Outcome, inventory: Inventory) -> list[str]:
    """Return the sources that must be valid YAML, if a warning could hide a syntax error."""
    source = outcome.target.tool_input
    is_listed = isinstance(source, Chart) and inventory.listed_values(source.directory) is not None
    if not any(_is_about(outcome.target, item, is_listed=is_listed) for item in outcome.problems):
        return []
    if isinstance(source, Chart):
        files = [source.path_of("values.yaml"), *source.values]
    else:
        files = sorted(
            inventory.paths.shown(path, source.directory) for path in source.inputs.manifests
        )
    return [file for file in files if not inventory.is_left_out(file)]


def with_syntax_error(outcome: Outcome, error: MemqosError) -> Outcome:
    """Blame an error in one of the `files_to_parse` for the problems of the whole target."""
    problems = (
        render_problem(item.subject, error)
        if item.subject and _is_subject(outcome.target, item)
        else item
        for item in outcome.problems
    )
    return evolve(outcome, problems=tuple(problems))


def _is_about(target: Target, problem: Problem, *, is_listed: bool) -> bool:
    is_failure = _is_subject(target, problem) and not problem.is_scope
    return is_failure and (problem.is_acceptable or is_listed)


def _is_subject(target: Target, problem: Problem) -> bool:
    """Return whether a problem is about a whole chart or kustomization."""
    subject = problem.subject
    return subject is not None and subject.release is None and subject.file == target.identity.file
