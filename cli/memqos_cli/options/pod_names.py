"""The ``-f`` option of commands that read a PodList only to look up pod names."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from memqos.adapters.manifests import read_manifests
from memqos.manifests.pod import Pod, ignore_false_mirrors
from memqos.manifests.reader import ManifestReader
from memqos_cli.options.common import filenames_option
from memqos_cli.options.named_files import config_files


pod_names_option = filenames_option(
    metavar="FILE|DIR|-", help="A PodList, used to show pod names instead of UIDs. Repeatable."
)


def load_pods(filenames: Sequence[str], reader: ManifestReader | None = None) -> tuple[Pod, ...]:
    """Read the running pods from PodList files and directories into `reader`.

    Raises:
        HostIOError: A file cannot be read.
        InputError: A file is invalid, or would go unused; see `require_running`.
    """
    reader, in_use = reader or ManifestReader(), config_files()
    read_manifests(filenames, reader, in_use=in_use)
    files = [name for name in filenames if name not in in_use and not Path(name).is_dir()]
    return reader.require_running(*files)


def load_pod_names(filenames: Sequence[str], node: str | None = None) -> dict[str, str]:
    """Return the ``namespace/name`` of each of `load_pods` by UID, for the cgroups of `node`."""
    pods = ignore_false_mirrors(load_pods(filenames), node)
    return {pod.uid: f"{pod.namespace}/{pod.name}" for pod in pods if pod.uid}
