"""Run Kustomize on an untrusted kustomization.

Kustomize never sees the repository. It runs in a temporary *workspace*, which has a copy of only
the files that `KustomizationLoader` has checked::

    workspace.scratch/
        kustomization.yaml    an overlay that adds the origin of each object
        COPY/                 workspace.copy, with the layout of the repository
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Sequence
from contextlib import suppress
from itertools import islice
from threading import Event

from memqos.adapters.fs.files import read_file
from memqos.adapters.repository.kustomize_loader import KustomizationLoader
from memqos.adapters.repository.tools import find_tool, run_tool
from memqos.adapters.repository.workspace import Workspace, open_workspace
from memqos.errors import MemqosError
from memqos.formats.documents import Document, parse_documents
from memqos.repository.files.errors import Cause, RenderError
from memqos.repository.kustomizations.fields import (
    forward_to,
    is_empty,
    is_inline,
    replaceable_files,
)
from memqos.repository.kustomizations.model import Kustomization
from memqos.repository.kustomizations.rewriting import (
    chart_files,
    near_locations,
    patches_without_target,
    with_charts_as_resources,
    with_locations,
    with_optional_patches,
)


_KUSTOMIZATION_FILE = "kustomization.yaml"
# An error of Kustomize repeats this for each base on the way to its cause, so it is removed:
#   accumulating resources: accumulation err='accumulating resources from 'base': '/repo/base'
#   must resolve to a file': recursed accumulation of path '/repo/base':
_ACCUMULATING = (
    r"accumulating resources: accumulation err='accumulating resources from '[^']*': "
    r"'[^']*' must resolve to a file': (recursed accumulation of path '[^']*': )?"
)


def render_kustomization(
    kustomization: Kustomization,
    stop: Event,
    charts: Sequence[Sequence[bytes] | None] = (),
    *,
    loads_any_file: bool = False,
) -> bytes:
    """Return the output of ``kustomize build``, with an origin annotation on each object.

    Args:
        kustomization: What to build.
        stop: Set to abandon the build.
        charts: The objects for each entry of ``helmCharts``, or None if they are unknown.
        loads_any_file: Whether it may load a file from another directory of the repository.

    Raises:
        RenderError: It is unsafe or invalid, needs a download or is a template, or Kustomize
            rejects it.
        MemqosError: Kustomize is missing, or `stop` was set.
    """
    if error := kustomization.error:
        raise error
    if is_empty(kustomization.data):  # Kustomize would report an error.
        return b""
    with open_workspace(kustomization.root, stop) as workspace:
        _copy_inputs(kustomization, workspace)
        _rewrite(kustomization, workspace, charts, loads_any_file=loads_any_file)
        copied_directory = workspace.locate(kustomization.real)
        _check_copy(workspace, copied_directory)
        _write_origin_overlay(workspace, copied_directory)
        program = find_tool("kustomize", "kubectl")
        verb = "build" if os.path.basename(program) == "kustomize" else "kustomize"
        noise = f"{_ACCUMULATING}|{re.escape(workspace.copy + os.sep)}"
        return run_tool([program, verb, "."], workspace.scratch, stop, noise=noise)


def _copy_inputs(kustomization: Kustomization, workspace: Workspace) -> None:
    """Copy the files that a kustomization refers to."""
    inputs = kustomization.inputs
    for path, real_path in inputs.files.items():
        workspace.add_file(path, real_path)
    # The copy has no symbolic links, so a link to a base becomes a kustomization that lists the
    # base. The base stays in its real directory, because Kustomize resolves its paths from there.
    for link, base in inputs.linked_bases.items():
        text = json.dumps(
            forward_to(os.path.relpath(base.real, link), base.data), ensure_ascii=False
        )
        workspace.add_text(os.path.join(link, _KUSTOMIZATION_FILE), text)
    # The files of a secretGenerator are usually not committed. Empty ones let the build succeed.
    for path in replaceable_files(inputs.missing):
        workspace.add_text(path, "")


def _rewrite(
    kustomization: Kustomization,
    workspace: Workspace,
    charts: Sequence[Sequence[bytes] | None],
    *,
    loads_any_file: bool,
) -> None:
    """Replace each kustomization in the copy that Kustomize must not get as it is written."""
    numbered = enumerate(charts)
    for opened, original in kustomization.inputs.originals.items():
        directory, data = os.path.dirname(opened), original.document.data
        if charts:
            files: dict[str, bytes] = {}
            for number, objects in islice(numbered, len(original.charts)):
                files |= chart_files(number, objects or ())
            for location, text in files.items():
                workspace.add_text(os.path.join(directory, location), os.fsdecode(text))
            patches = _optional_patches(data, directory, workspace, lacks_chart=None in charts)
            data = with_optional_patches(with_charts_as_resources(data, list(files)), patches)
        if loads_any_file and original.distant_files:
            locations = near_locations(original, workspace.root)
            for location, path in original.distant_files.items():
                if os.path.isfile(copied := workspace.locate(path)):
                    workspace.add_file(os.path.join(directory, locations[location]), copied)
            data = with_locations(data, locations)
        if original.is_edited or data is not original.document.data:
            workspace.replace_text(opened, json.dumps(data, ensure_ascii=False))


def _optional_patches(
    data: object, directory: str, workspace: Workspace, *, lacks_chart: bool
) -> dict[str, list[Document]]:
    """Parse the patches whose objects memqos may have left out of the output of the charts."""
    contents = {}
    for source in patches_without_target(data):
        with suppress(MemqosError):  # Kustomize reports it.
            if is_inline(source):
                content = source.encode("utf-8", "replace")
            else:
                path = os.path.normpath(os.path.join(directory, source))
                content = read_file(workspace.locate(path))
            if lacks_chart or b"CustomResourceDefinition" in content:
                contents[source] = parse_documents(content, "patch")
    return contents


def _check_copy(workspace: Workspace, copied_directory: str) -> None:
    """Check the very files that Kustomize will see, because it can still follow ".." and URLs."""
    problems = list(KustomizationLoader(workspace.copy).load(copied_directory).problems)
    if problems:
        raise RenderError(problems[0].replace(workspace.copy + os.sep, ""), Cause.REFUSED)


def _write_origin_overlay(workspace: Workspace, copied_directory: str) -> None:
    """Request the origin annotations from outside the copy, so that no checked file changes."""
    base = os.path.relpath(copied_directory, workspace.scratch)
    overlay = {"resources": [base], "buildMetadata": ["originAnnotations"]}
    with open(os.path.join(workspace.scratch, _KUSTOMIZATION_FILE), "w", encoding="utf-8") as file:
        json.dump(overlay, file, ensure_ascii=False)
