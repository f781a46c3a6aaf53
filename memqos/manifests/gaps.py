"""Describe the files of a repository that can affect memory, but that a scan did not check.

Each such *gap* is a ``not-checked`` finding, which leaves the result open. Its subject is the
file, so a baseline that accepts one file does not accept the next.
"""

from __future__ import annotations

from memqos.manifests.gitops import DeployedSource
from memqos.reporting.advice import fix
from memqos.reporting.findings import Finding, Location
from memqos.reporting.rules.manifests import NOT_CHECKED


def unparsed_file(file: str) -> Finding:
    """Return the gap for a file that seems to state an amount of memory, but is not YAML."""
    return Finding(
        rule=NOT_CHECKED,
        message="This file cannot be parsed, so its memory requests and limits were not checked.",
        summary="a file with requests or limits cannot be parsed",
        predicate="cannot be parsed",
        advice=fix("Correct the file's syntax."),
        pod=file,
        location=Location(file),
        evidence={"reason": "unparsed-file"},
    )


def unapplied_patch(source: DeployedSource) -> Finding:
    """Return the gap for a deployer whose patches change the sizes in a local folder."""
    return Finding(
        rule=NOT_CHECKED,
        message=f"This {source.deployer} patches requests or limits in {source.path}. memqos does "
        "not apply its patches and components, so it has not checked the resulting pods.",
        summary="a patch of Flux or Argo CD was not applied",
        predicate="has a patch that memqos does not apply",
        advice=fix("Move the patch or component to a kustomization.yaml, and deploy its folder."),
        pod=source.subject,
        location=source.location,
        evidence={"reason": "unapplied-patch"},
    )


def unplanned_template(subject: str, location: Location) -> Finding:
    """Return the gap for a pod template in an object whose kind memqos does not plan."""
    return Finding(
        rule=NOT_CHECKED,
        message="This object has a pod template, but memqos does not know its kind. It has "
        "checked the quantities, but not the pod as a whole.",
        summary="a pod template of an unknown kind was not planned",
        predicate="has a pod template that memqos cannot plan",
        advice=fix(
            "Check its running pods by piping 'kubectl get pods -A -o json' to "
            "'memqos plan-cgroups -', and then accept this finding."
        ),
        pod=subject,
        location=location,
        evidence={"reason": "unplanned-template"},
    )
