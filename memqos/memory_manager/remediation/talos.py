"""Choose how to replace a checkpoint on Talos, which has no shell and cannot stop kubelet.

Source: ``APIStop`` and ``createDebugContainer`` in machined, and ``ValidateMemoryManagerState`` in
controllers/k8s/internal/kubeletstate/memory_manager.go.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from enum import Enum, auto

from attrs import evolve, frozen

from memqos.base.versions import TalosFeature, TalosVersion, talos_has
from memqos.base.wording import join_words
from memqos.kubelet.config import same_settings
from memqos.kubelet.validation.rejections import CPU_CHECKPOINT, MEMORY_CHECKPOINT
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint
from memqos.memory_manager.policy.config import configured_reservations, recorded_reservations
from memqos.memory_manager.remediation.remedy import Action, Remedy
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.startup.validate import evaluate
from memqos.reporting.findings import Finding
from memqos.reporting.rules.memory_manager import TALOS_DELETES_CHECKPOINT


_RECORDED_FIELDS = frozenset({"memoryManagerPolicy", "reservedMemory"})
_UPGRADE_FIRST = (
    "Upgrade to Talos 1.13 or later if you use the Static policy. With that policy, a reboot "
    "can stop kubelet, and older releases will not be able to repair the checkpoint."
)


class Method(Enum):
    """A way to replace the checkpoint.

    Attributes:
        AUTOMATIC: Talos removes the file when it applies the settings.
        POD: A privileged pod moves the file before the new settings stop kubelet.
        SHELL: ``talosctl debug`` reaches the file without kubelet.
        RESTORE: Nothing reaches the file, but kubelet starts again with its earlier settings.
        UPGRADE: Nothing reaches the file until the node has ``talosctl debug``.
    """

    AUTOMATIC = auto()
    POD = auto()
    SHELL = auto()
    RESTORE = auto()
    UPGRADE = auto()


@frozen
class TalosNode:
    """What decides the `Method` for a node.

    Attributes:
        version: The Talos release, or None if it is unknown.
        inputs: The node before the remedy, or None if it was not read.
    """

    version: TalosVersion | None = None
    inputs: ValidationInput | None = None

    def method(self, remedy: Remedy) -> Method:
        """Return how to apply a remedy that resets or updates a checkpoint."""
        if self._has(TalosFeature.REMOVES_CHECKPOINTS) and self._notices(remedy):
            return Method.AUTOMATIC
        if self._has(TalosFeature.DEBUG_SHELL):
            return Method.SHELL
        if remedy.action is Action.RESET and self._may_run_kubelet(remedy):
            return Method.POD  # This works on every release.
        if self.version is None:
            return Method.SHELL
        can_restore = remedy.action is Action.RESET and self._is_stopped_by_settings()
        return Method.RESTORE if can_restore else Method.UPGRADE

    def changes_settings(self, remedy: Remedy) -> bool:
        """Return whether the policy or ``reservedMemory`` will differ from the checkpoint's."""
        return self.inputs is not None and _differs_from_checkpoint(self.inputs, remedy.fields)

    def static_caution(self, fields: Mapping[str, object]) -> tuple[str, ...]:
        """Return a caution if a change sets up Static on a release that cannot repair drift."""
        if self.inputs is None or self.version is None or self._has(TalosFeature.DEBUG_SHELL):
            return ()
        policy = self.inputs.resolved.config.with_fields(fields).memory_manager_policy
        is_change = _differs_from_checkpoint(self.inputs, fields)
        return (_UPGRADE_FIRST,) if policy == "Static" and is_change else ()

    @property
    def current(self) -> ValidationInput | None:
        """The node with the configuration that it has now, or None if that is unknown."""
        if self.inputs is None or (config := self.inputs.coverage.own_config) is None:
            return None
        return evolve(self.inputs, config=config)

    @property
    def may_be_draft(self) -> bool:
        """Whether the node may not have received the configuration that was checked."""
        if self.inputs is None or self.inputs.config is None:
            return False
        own = self.inputs.coverage.own_config
        return own is None or not same_settings(self.inputs.config, own)

    def flag_warnings(self, simulated: Collection[str] = ()) -> Iterator[Finding]:
        """Warn if ``extraArgs`` make Talos take a valid checkpoint for an outdated one.

        `simulated` names the fields whose flags come from the caller instead of the node.
        """
        config = self.inputs.config if self.inputs else None
        is_older = self.version is not None and not self._has(TalosFeature.REMOVES_CHECKPOINTS)
        if config is None or is_older:
            return
        source = config.source
        names = sorted(_RECORDED_FIELDS.intersection(source.flag_fields).difference(simulated))
        if not source.is_talos or source.faults or config.memory_manager_policy != "Static":
            return
        settings = source.talos_settings or {}
        seen = config.with_fields({name: settings.get(name) for name in names})
        is_same = configured_reservations(seen.reserved_memory) == configured_reservations(
            config.reserved_memory
        )
        if seen.memory_manager_policy != "Static" or not is_same:
            yield Finding(
                rule=TALOS_DELETES_CHECKPOINT,
                message=f"extraArgs sets {join_words(names)}, but Talos 1.14.2 and later compare "
                "the Memory Manager checkpoint only with extraConfig. Each change of kubelet's "
                "settings will then delete the checkpoint, and with it the NUMA assignments of "
                "running pods.",
                setting=names[0],
            )

    def _has(self, feature: TalosFeature) -> bool:
        return self.version is not None and talos_has(self.version, feature)

    def _may_run_kubelet(self, remedy: Remedy) -> bool:
        if current := self.current:
            return evaluate(current).starts
        # Settings that the node may not have received do not show that kubelet is down.
        return self.inputs is not None and (
            self.inputs.checkpoint is None
            or self.changes_settings(remedy)
            or evaluate(self.inputs).memory_checks_pass
        )

    def _is_stopped_by_settings(self) -> bool:
        current = self.current
        return current is not None and (
            _differs_from_checkpoint(current, {})
            or not evaluate(evolve(current, checkpoint=None)).starts
        )

    def _notices(self, remedy: Remedy) -> bool:
        """Return whether Talos sees the mismatch. It compares neither sizes nor ``extraArgs``."""
        if self.inputs is None or MEMORY_CHECKPOINT not in remedy.state_files:
            return False
        node = self.inputs.resolved
        flags = node.config.source.flag_fields
        if flags & _RECORDED_FIELDS or (flags and CPU_CHECKPOINT in remedy.state_files):
            return False
        recorded, present = set(node.stored_state), {item.id for item in self.inputs.machine.nodes}
        return self.changes_settings(remedy) or (bool(recorded) and recorded != present)


def _differs_from_checkpoint(inputs: ValidationInput, fields: Mapping[str, object]) -> bool:
    if inputs.config is None:
        return False
    loaded = inputs.resolved.loaded
    if not isinstance(loaded, LoadedCheckpoint):
        return not _RECORDED_FIELDS.isdisjoint(fields)
    config = inputs.config.with_fields(fields)
    reserved = configured_reservations(config.reserved_memory)
    return loaded.policy_name != config.memory_manager_policy or any(
        reserved.get(node, {}).get(resource, 0) != size
        for node, sizes in recorded_reservations(loaded).items()
        for resource, size in sizes.items()
    )
