"""Spell the command of Helm or Kustomize with which a user can follow up on a problem."""

from __future__ import annotations

import posixpath

from memqos.reporting.advice import Command
from memqos.repository.charts.chart import Chart
from memqos.repository.files.errors import Cause, RenderError
from memqos.repository.kustomizations.model import Kustomization
from memqos.repository.problems import Problem
from memqos.repository.targets import Target


def command_for(target: Target, problem: Problem, kube_version: str | None) -> Command:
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
