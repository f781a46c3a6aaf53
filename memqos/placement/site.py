"""What is known about the node for which advice is written."""

from __future__ import annotations

from attrs import frozen

from memqos.base.distributions import UPSTREAM, Distribution, first_recognized
from memqos.kubelet.config import KubeletConfig, with_source
from memqos.kubelet.sources.settings.fragment import ConfigFragment


@frozen
class ConfigFiles:
    """The files from which kubelet's configuration was read.

    Attributes:
        main: The name of the main file, which is the default place for a new field.
        content: What the files and flags set, or None if that is unknown.
        is_given: Whether the user named the files.
        copy_root: What precedes the node's paths in these names, if the node is not this machine.
        in_archive: The files inside an archive that has not merged them. An `Edit` cannot target
            them, but an undo can name them.
    """

    main: str
    content: ConfigFragment | None
    is_given: bool = False
    copy_root: str | None = None
    in_archive: ConfigFiles | None = None


@frozen
class Site:
    """A node, as far as it decides where and how a change is made. Build it with `site_of`.

    Attributes:
        config: The kubelet configuration, or None if it is unknown.
        distribution: The node's distribution.
        files: The files that edits should name, or None to name the KubeletConfiguration.
        node: The node's name or address for ``talosctl``. It may be empty or hostile.
        rejected_gates: The feature gates that the findings reject, as a list in words.
    """

    config: KubeletConfig | None = None
    distribution: Distribution = UPSTREAM
    files: ConfigFiles | None = None
    node: str = ""
    rejected_gates: str = ""

    @property
    def is_generated(self) -> bool:
        """Whether the settings are a platform's output instead of its input, like a NodeConfig."""
        source = (self.config or KubeletConfig()).source
        is_input = source.is_pool or source.talos_settings is not None
        return self.distribution.generates_config and not is_input


def site_of(
    config: KubeletConfig | None,
    *signs: Distribution,
    files: ConfigFiles | None = None,
    node: str = "",
    minor_version: int | None = None,
) -> Site:
    """Describe a node, and choose among the signs of its distribution.

    The configuration decides first, because the fix is about it. Otherwise, the first of the
    `signs` that was recognized decides. They come from a node's files, cgroups, kernel or log.
    kubelet's `minor_version` can limit the settings that the distribution offers.
    """
    distribution = first_recognized(config.source.distribution if config else UPSTREAM, *signs)
    return Site(config, distribution.for_kubelet(minor_version), files, node)


def with_distribution(
    config: KubeletConfig, *signs: Distribution, minor_version: int | None = None
) -> KubeletConfig:
    """Record the choice of `site_of` in a configuration, so that rules know what it offers."""
    site = site_of(config, *signs, minor_version=minor_version)
    return with_source(config, distribution=site.distribution)


def assume_driver(config: KubeletConfig) -> str:
    """Return the cgroup driver that a configuration names, or else its distribution's."""
    return config.cgroup_driver or ("cgroupfs" if config.source.is_talos else "systemd")
