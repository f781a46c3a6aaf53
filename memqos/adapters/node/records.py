"""The files in which a snapshot records what a copy of the node's own files cannot show.

Snapshots from earlier releases and ``examples/collect.sh`` use these names, so do not change them.
"""

#: When the snapshot was taken, in seconds since the epoch.
CAPTURE_TIME_RECORD = "memqos/captured-at"
#: The `Distribution.key` of a recognized node, or `K0S_KEY`.
DISTRIBUTION_RECORD = "memqos/distribution"
K0S_KEY = "k0s"
#: The cgroup version, in a snapshot without cgroups.
HIERARCHY_RECORD = "memqos/hierarchy-version"
#: The name that kubelet registers its Node with.
NODE_NAME_RECORD = "memqos/node-name"
#: What ``collect.sh`` could not copy.
NOT_COLLECTED_RECORD = "memqos/not-collected"

#: Whether kubelet was running, as ``true`` or ``false``.
RUNNING_RECORD = "memqos/kubelet-running"
#: The age of kubelet's process, in whole seconds.
AGE_RECORD = "memqos/kubelet-age"
#: kubelet's version.
VERSION_RECORD = "memqos/kubelet-release"
#: The node's ``--root-dir``. A snapshot stores the checkpoints in the default directory.
ROOT_DIR_RECORD = "memqos/kubelet-root-dir"

#: The `Overrides` that the snapshot's kubelet configuration includes.
OVERRIDES_RECORD = "memqos/kubelet-overrides.json"
#: Why kubelet cannot decode its files, if it cannot.
FAULTS_RECORD = "memqos/kubelet-faults.json"
#: The feature gates of kubelet's files, if they differ from the merged ones.
FILE_GATES_RECORD = "memqos/kubelet-file-gates.json"
#: kubelet's `NextStart`.
NEXT_START_RECORD = "memqos/kubelet-edited-flags.json"
#: Where a k3s or RKE2 node sets ``kubelet-arg``.
FLAGS_SOURCE_RECORD = "memqos/kubelet-arg-source"
#: An empty file that says that the node itself lacks ``--config-dir``, and not only its copy.
NO_CONFIG_DIR_RECORD = "memqos/kubelet-config-dir-missing"
#: Where a snapshot repeats its configuration and records for the running flags, if they differ.
RUNNING_PREFIX = "memqos/running/"
