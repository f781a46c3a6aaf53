"""Read the output of Helm or Kustomize into manifests, or record why there is none."""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from memqos.errors import InputError, MemqosError, MissingDependencyError, redact_url
from memqos.formats.documents import Document
from memqos.manifests.config_maps import ConfigMaps
from memqos.manifests.documents.names import PLACEHOLDER
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.pods.amounts import Sizes
from memqos.manifests.reader import Entry, Role, read_manifests
from memqos.repository.charts.chart import Chart
from memqos.repository.files.errors import Cause, RenderError
from memqos.repository.outcomes.commands import command_for
from memqos.repository.outcomes.missing_objects import read_missing_objects
from memqos.repository.outcomes.outcome import Ending, Outcome
from memqos.repository.outcomes.tool_output import ToolOutput, documents_of
from memqos.repository.outcomes.unknown_values import deployed_objects
from memqos.repository.problems import Identity, Problem, object_problem, render_problem
from memqos.repository.releases.declarations import declarations_in
from memqos.repository.releases.model import Declaration, WrittenError, unbuilt_folder
from memqos.repository.search.inventory import Inventory
from memqos.repository.targets import Target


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
            command=command_for(target, item, kube_version),
            has_secrets=target.provenance.route.has_secrets,
        )
        for item in outcome.problems
    )
    return evolve(outcome, problems=tuple(problems))


def _failure(target: Target, error: MemqosError, inventory: Inventory) -> Outcome:
    deployment = target.deployment
    if deployment is None or deployment.source is None:
        errors = [error, *error.others] if isinstance(error, RenderError) else [error]
        problems = tuple(render_problem(target.identity, each) for each in errors)
        return Outcome(target, Ending.FAILED, problems=problems)
    deployer = Identity.of_object(deployment.deployer)
    if isinstance(error, WrittenError):
        problem = render_problem(deployer, error)
        return Outcome(target, Ending.FAILED_AS_DEPLOYED, problems=(problem,))
    if not deployment.source.is_listing:  # The bare kustomization would fail in the same way.
        bare = target.identity._replace(name=target.provenance.route.family)
        return Outcome(target, Ending.FAILED, problems=(render_problem(bare, error),))

    error = error if isinstance(error, MissingDependencyError) else unbuilt_folder(error)
    problem = render_problem(deployer, error)
    if target.edits.patches or target.edits.components or not deployment.was_searched(inventory):
        return Outcome(target, Ending.FAILED_AS_DEPLOYED, problems=(problem,))
    return Outcome(target, Ending.FAILED_AS_DEPLOYED, build_failure=problem)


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
        return Outcome(target, Ending.FAILED, None, tuple(problems), tuple(declarations))
    problems += (*missing.problems, *_remote_parts(target, inventory))
    manifests = _without_excluded(manifests, target, inventory)
    if target.chart:
        manifests = _without_unknown_namespaces(manifests)
    return Outcome(
        target,
        Ending.RENDERED,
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
