"""Plan the manifests of a scan, with configuration files and the usage on a node."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import suppress

from attrs import evolve, frozen

from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import Root, open_host
from memqos.adapters.node.cgroup.usage import read_usage
from memqos.adapters.node.cpus import read_cpu_checkpoint
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.adapters.node.kubelet.given_config import read_config_texts
from memqos.adapters.node.kubelet.root_dir import find_root_dir
from memqos.adapters.node.startup_fixes import complete_fixes
from memqos.adapters.repository.scan import Scan
from memqos.adapters.source_map import SourceMap
from memqos.base.versions import DEFAULT_KUBELET
from memqos.cgroup.drivers import Driver
from memqos.errors import HostIOError, InputError
from memqos.formats.api_fields import FieldValidation
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.validation.cpu_manager import infer_reserved_cpu
from memqos.manifests.node import NodeChoice, NodeFacts
from memqos.memory_manager.checkpoint.cpu import parse_cpu_state
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.pipeline import filter_plan, finish_plan
from memqos.memory_qos.plan.targets import ProposedChange, plan_targets
from memqos.memory_qos.plan.usage import NodeUsage, unread_usage
from memqos.memory_qos.plan.what_if import WhatIf, mark_existing
from memqos.reporting.advice import MissingInput, MissingInputError
from memqos.reporting.findings import Report
from memqos.reporting.suppressions import ANNOTATIONS, Suppressions


@frozen(kw_only=True)
class PlanInput:
    """Everything that a plan reads from files.

    Attributes:
        scan: The manifests.
        kubelet: The reader of the current configuration, and of the node if there is one.
        change: The change to preview, if any.
        node: Facts about the node.
        usage: What the running containers use, if a node was read.
        report: What could not be read, and what was assumed.
        proposed_files: The proposed file, if any, after the files that it patches.
        installed_version: The minor version that the node or its Node object reports, if any.
    """

    scan: Scan
    kubelet: KubeletReader
    change: ProposedChange | None
    node: NodeFacts
    usage: NodeUsage | None
    report: Report
    proposed_files: tuple[str, ...]
    installed_version: int | None

    def plan(
        self,
        *,
        kubelet_version: int | None = None,
        what_if: WhatIf | None = None,
        driver: Driver | None = None,
        colocated: bool = False,
        allow_empty: bool = False,
        fail_on: Collection[str] = (),
        suppressions: Suppressions = ANNOTATIONS,
        hidden_pods: Collection[str] | None = None,
        source_dir: str = ".",
    ) -> Plan:
        """Run `plan_targets`, `finish_plan` and `filter_plan`.

        They and `sources` describe the arguments.
        """
        plan = plan_targets(
            _current_config(self.kubelet),
            self.node,
            self.scan.targets if self.scan.has_paths else {},
            kubelet_version=kubelet_version,
            change=self.change,
            what_if=what_if,
            usage=self.usage,
            driver=driver,
            colocated=colocated,
            allow_empty=allow_empty,
        )
        host, files = self.kubelet.host, None
        if host and not (self.change or plan.kubelet_starts):
            plan = evolve(plan, report=self._startup_fixes(host, plan))
            files = self.kubelet.config_files
        plan = finish_plan(
            plan,
            self.kubelet.config,
            self.report,
            installed_version=self.installed_version,
            files=files,
        )
        if suppressions.baseline and self.scan.options.lines:  # A baseline can match by file.
            plan = evolve(plan, report=self.sources(plan, source_dir).add_locations(plan.report))
        return filter_plan(plan, suppressions, fail_on=fail_on, hidden_pods=hidden_pods)

    def _startup_fixes(self, host: Host, plan: Plan) -> Report:
        version = None if plan.version_assumed else plan.config.minor_version
        distribution = plan.config.kubelet.source.distribution
        return complete_fixes(host, self.kubelet.with_version(version), distribution, plan.report)

    def sources(self, plan: Plan, directory: str = ".") -> SourceMap:
        """Return the lookup of source lines.

        Args:
            plan: The result of `plan`.
            directory: The chart or kustomization that piped manifests were rendered from.
        """
        current = read_config_texts(self.kubelet.files)
        return evolve(
            SourceMap.from_scan(self.scan),
            amounts={item.subject: item for item in plan.amounts},
            config=read_config_texts(self.proposed_files) if self.proposed_files else current,
            current_config=current,
            root=directory,
        )


def _current_config(kubelet: KubeletReader) -> KubeletConfig | None:
    """Return the configuration, with what the node's ``cpu_manager_state`` says about it."""
    config, host = kubelet.config, kubelet.host
    if config is None or host is None:
        return config
    policy = None
    with suppress(HostIOError, InputError):  # only root can read it, and it may be damaged
        if data := read_cpu_checkpoint(host, find_root_dir(host, kubelet.given_root_dir)):
            policy = parse_cpu_state(data, kubelet.version or DEFAULT_KUBELET).policy
    return infer_reserved_cpu(mark_existing(config, config), policy)


def read_plan_input(
    scan: Scan,
    *,
    node: NodeChoice,
    config_files: Sequence[str] = (),
    proposed_file: str | None = None,
    proposed_version: int | None = None,
    root: Root | None = None,
    validate: FieldValidation = FieldValidation.WARN,
) -> PlanInput:
    """Read the kubelet configurations and the node that belong to a set of manifests.

    Args:
        scan: The manifests, after they have been read and rendered.
        node: Selects a Node object, and overrides its facts.
        config_files: The current configuration file. Defaults to the one in `root`.
        proposed_file: A configuration to preview; see `KubeletReader.with_proposed`.
        proposed_version: A minor version of kubelet to preview.
        root: A node's root directory or snapshot, to read the usage and capacity from.
        validate: How to treat unknown fields of a configuration.

    Raises:
        HostIOError: A file cannot be read.
        InputError: A file is malformed, or `root` has no kubelet configuration.
    """
    scan.mark_in_use([*config_files, *filter(None, [proposed_file])])
    host = None if root is None else open_host(root)
    detected, usage = (None, None) if host is None else read_usage(host, scan.plain.running())
    kubelet = KubeletReader(host, config_files, validate=validate)
    if detected is not None and kubelet.version is not None:
        detected = evolve(detected, kubelet_version=f"v1.{kubelet.version}")
    facts, notes = node.resolve(scan.plain.nodes, detected=detected, pod_node=scan.plain.pod_node)
    if kubelet.config is None and host is not None:
        raise MissingInputError(
            MissingInput.KUBELET_CONFIG, "the node has no kubelet configuration"
        )
    change = proposed = None
    if proposed_file is not None:
        proposed = kubelet.with_proposed(proposed_file, facts.minor_version)
    if proposed is not None or proposed_version is not None:
        change = ProposedChange(proposed.config if proposed else None, proposed_version)
    unchecked = () if host is None else unread_usage(scan.plain.running_pod_files)
    as_reported = node._replace(overrides=evolve(node.overrides, kubelet_version=None))
    reported, _ = as_reported.resolve(
        scan.plain.nodes, detected=detected, pod_node=scan.plain.pod_node
    )
    return PlanInput(
        scan=scan,
        kubelet=kubelet.with_version(facts.minor_version),
        change=change,
        node=facts,
        usage=usage,
        report=scan.report + Report(notes=notes, unchecked=unchecked),
        proposed_files=proposed.files if proposed else (),
        installed_version=kubelet.version or reported.minor_version,
    )
