"""The ``-f`` option of commands that read a PodList only to look up pod names."""

from __future__ import annotations

from collections.abc import Sequence

from memqos.adapters.manifests import read_manifests
from memqos.manifests.reader import ManifestReader
from memqos_cli.options.common import file_option


pod_names_option = file_option(
    *("-f", "--filename", "filenames"),
    multiple=True,
    metavar="FILE|DIR|-",
    help="A PodList, used to show pod names instead of UIDs. Repeatable.",
)


def load_pod_names(filenames: Sequence[str]) -> dict[str, str]:
    """Read PodList files and return each running pod's ``namespace/name``, keyed by UID."""
    reader = ManifestReader()
    read_manifests(filenames, reader)
    return {pod.uid: f"{pod.namespace}/{pod.name}" for pod in reader.running() if pod.uid}
