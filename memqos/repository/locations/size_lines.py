"""Find the line that gives a rendered source the size of a runtime or a volume.

A size such as ``-Xmx2g`` can be anywhere in a template or in values, so their text is searched.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from itertools import islice

from memqos.formats.documents import Document
from memqos.formats.fields import lookup
from memqos.manifests.documents.kinds import DATA_KINDS
from memqos.manifests.tracing.release_values import ReleaseValues
from memqos.manifests.tracing.template_lines import lines_with_size
from memqos.reporting.findings import Location
from memqos.repository.files.facts import Facts
from memqos.repository.locations.sources import Sources, Text, object_name


# Matches "-Xmx" in "-Xmx3Gi", and "--max-old-space-size=" in "--max-old-space-size=2G".
_OPTION_NAME = re.compile(r"^-[^0-9]+(?=[0-9])")


def locate_size(size: str, source: str, sources: Sources, facts: Facts) -> Location | None:
    """Return the line of a size in the first group of files that states it exactly once."""
    release = sources.releases.get(source)

    def is_for_source(file: str, line: int) -> bool:
        if release is None:
            return True
        return not _is_in_other_object(file, line, sources.documents.in_file(file, facts), release)

    def only_line(files: Iterable[str], text: str) -> Location | None:
        questions = [Text(file) for file in set(files)]
        facts.require(questions)
        found = (
            Location(question.path, line)
            for question in questions
            for line in lines_with_size(facts[question], text)
            if is_for_source(question.path, line)
        )
        locations = list(islice(found, 2))
        return locations[0] if len(locations) == 1 else None

    source_files = sources.source_files.get(source, ())
    if release is None:
        return only_line(source_files, size)
    # The release's own values override the chart's. The other files can also be meant for
    # other releases, so they come last.
    own_files = release.place.files
    all_files = set(own_files).union(*release.place.possible_files)
    # A template such as "-Xmx{{ .Values.heap }}" takes only the value.
    value = _OPTION_NAME.sub("", size)
    return (
        only_line(own_files, size)
        or only_line(source_files, size)
        or only_line(own_files, value)
        or only_line(all_files, size)
        or only_line(all_files, value)
    )


def _is_in_other_object(
    file: str, line: int, documents: Sequence[Document], release: ReleaseValues
) -> bool:
    """Return whether a line is in an object that does not supply the values of a release."""
    earlier = [item for item in documents if item.line <= line]
    if not earlier or not release.place.includes(file):
        return False
    document = earlier[-1]
    if lookup(document.data, "kind") in DATA_KINDS and file in release.place.files:
        return False
    # Kustomize may have changed the name, so the position identifies the release too.
    is_declaration = release.location == Location(file, document.line)
    return not is_declaration and object_name(document) not in ("", release.place.name)
