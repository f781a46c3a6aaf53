"""Choose the place to which a finding points.

Rendered output cannot be edited, so a finding about it points to what has supplied the size. Any
other location that a check has set stays, and a finding about the node points to kubelet's
configuration. For a workload, these places are tried in order, and the first that is found wins:

1. The only line that has the size of a runtime or a volume, if it is about one (`size_lines`).
2. A patch of its release, because that changes the output of the chart.
3. The values of its release, because they override those of the chart.
4. If it has an origin (`origins`): the parent chart's values for a packaged dependency, or else a
   patch of its kustomization, or else the origin itself.
5. Its own manifest.
6. The line that uses a variable, if that has supplied the size and the place above has no line.

For a subject without a pod, such as a custom resource, the order is the values of its release, its
origin, and its own manifest. The module `sources` defines *source* and *origin*.
"""

from __future__ import annotations

from collections.abc import Mapping

from attrs import evolve

from memqos.kubelet.sources.settings.lines import find_last_flag, find_last_key
from memqos.manifests.pods.amounts import ResourcesBlock
from memqos.manifests.pods.workload import Workload
from memqos.manifests.tracing.pod_part import (
    PodPart,
    fields_in_fix,
    part_to_edit,
    variables_behind,
)
from memqos.reporting.findings import Finding, Location
from memqos.repository.files.facts import Facts
from memqos.repository.locations.origins import Origins
from memqos.repository.locations.size_lines import locate_size
from memqos.repository.locations.sources import Sources


def with_location(finding: Finding, sources: Sources, facts: Facts) -> Finding:
    """Return a finding with its location, its variables, and advice that works there."""
    location = locate_finding(finding, sources, facts)
    subject = finding.pod or ""
    item = sources.workloads.get(subject) or sources.amounts.get(subject)
    if item is None:
        return evolve(finding, location=location)

    sentences = (variable.sentence for variable in variables_behind(finding, item))
    new_sentences = (sentence for sentence in sentences if sentence not in finding.message)
    message = " ".join([finding.message, *new_sentences])
    advice = finding.advice
    if item.source in sources.releases:  # An annotation on a release misses what that renders.
        advice = evolve(advice, annotation=None)
    return evolve(finding, message=message, location=location, advice=advice)


def locate_finding(finding: Finding, sources: Sources, facts: Facts) -> Location | None:
    """Return the line to change for a finding, or None if it is unknown."""
    subject = finding.pod or ""
    workload = sources.workloads.get(subject)
    block = None if workload else sources.amounts.get(subject)
    if block and (finding.location is None or finding.location.file == block.source):
        return _locate_block(block, finding, sources, facts)
    if finding.location and not _is_in_rendered_output(finding.location, workload):
        return finding.location

    # A preview of a change also reports problems that exist before it. If the current
    # configuration came from a node or a pipe, there is no file to point to for those.
    is_about_current_config = finding.evidence.get("config") == "current"
    if is_about_current_config and not sources.current_config:
        return None
    if finding.pod is None:
        config = sources.current_config if is_about_current_config else sources.config
        return _locate_in_config(config, finding)
    if workload is None:
        return None

    location = locate_workload(workload, part_to_edit(finding), sources, facts)
    if location.line:
        return location
    uses = (variable.location for variable in variables_behind(finding, workload))
    return next(filter(None, uses), location)


def locate_workload(workload: Workload, part: PodPart, sources: Sources, facts: Facts) -> Location:
    """Return where to change a part of a workload."""
    if part.size_text and (size := locate_size(part.size_text, workload.source, sources, facts)):
        return size
    origins = Origins(sources, facts)
    if release := sources.releases.get(workload.source):
        if patch := origins.locate_in_post_renderer(workload, part, release):
            return patch
        if values := release.locate(part.blocks_in(workload), workload.origin, part.keys):
            return values
    if before_rendering := origins.locate_workload(workload, part):
        return before_rendering
    key = (part.container or "", part.size_text or part.manifest_field)
    return Location(workload.source, workload.lines.get(key, workload.line))


def _locate_block(
    block: ResourcesBlock, finding: Finding, sources: Sources, facts: Facts
) -> Location:
    """Return where to change a subject that has a ``resources`` block, but no pod."""
    release = sources.releases.get(block.source)
    if release and (values := release.locate([block], block.origin, part_to_edit(finding).keys)):
        return values
    in_origin = Origins(sources, facts).locate_block(block, finding.evidence.get("field", ""))
    return in_origin or finding.location or Location(block.source)


def _is_in_rendered_output(location: Location, workload: Workload | None) -> bool:
    if workload is None or workload.origin is None:
        return False
    return location.file == workload.source


def _locate_in_config(config: Mapping[str, str], finding: Finding) -> Location | None:
    """Find the flag or key in effect for a kubelet setting that a finding or its fix names."""
    settings = [finding.setting] if finding.setting else []
    settings += fields_in_fix(finding)
    # Try the most specific keys first: for "featureGates.MemoryQoS", that is MemoryQoS.
    # featureGates says the least, so it even comes after the keys of the other settings.
    keys = [key for setting in settings for key in reversed(setting.split("."))]
    keys.sort(key=lambda key: key == "featureGates")
    for key in keys:
        if location := find_last_flag(key, config) or find_last_key(key, config):
            return Location(*location)
    return start_of_config(config)


def start_of_config(config: Mapping[str, str]) -> Location | None:
    """Return the line that stands for kubelet's whole configuration, if that is in files."""
    return Location(next(iter(config)), 1) if config else None
