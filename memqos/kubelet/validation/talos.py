"""Report the kubelet fields that Talos refuses in a machine configuration.

Source: ``prepareExtraConfig`` in controllers/k8s/kubelet_spec.go, and
``ProtectedConfigurationFields`` in pkg/machinery/kubelet, of Talos 1.12 to 1.15.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from memqos.base.versions import NEWEST_KUBELET, talos_kubernetes
from memqos.base.wording import join_words, nearest
from memqos.formats.fields import is_field_name
from memqos.formats.talos import DELETE
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.faults import OLDEST_DECODER
from memqos.kubelet.sources._type_table import KUBELET_TYPES
from memqos.kubelet.sources.settings.field_types import LIST, struct_fields
from memqos.kubelet.sources.settings.fragment import KIND
from memqos.kubelet.validation.policy_options import OPTIONS_FIELD
from memqos.kubelet.validation.talos_resources import resource_errors
from memqos.reporting.advice import fix
from memqos.reporting.findings import Finding, Note
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.report import Report
from memqos.reporting.rules import Severity
from memqos.reporting.rules.kubelet import CONFIG_UNDECODABLE, UNKNOWN_KUBELET_FIELD


PROTECTED_FIELDS: Final = (
    "apiVersion",
    "authentication",
    "authorization",
    "cgroupRoot",
    "kind",
    "kubeletCgroups",
    "port",
    "protectKernelDefaults",
    "resolvConf",
    "rotateCertificates",
    "seccompDefault",
    "staticPodPath",
    "systemCgroups",
)
#: The `_NewField.first_minor` of a field that no known kubelet has.
_AFTER_KNOWN_KUBELETS: Final = NEWEST_KUBELET + 1
#: Names the OOMConfig that is beside kubelet's settings.
UNREAD_OOM_CONFIG: Final = SkippedCheck("oom-config", MissingInput.OOM_CONFIG_CHECK)
#: For a preview that uses the sizes in the resource documents, but not Talos' rules for them.
UNVALIDATED_RESOURCES: Final = SkippedCheck(
    "talos-kubelet",
    MissingInput.KUBELET_CHECK,
    phrase="whether Talos accepts the WorkloadResourceConfig or CPUPartitionConfig",
)
_CONSEQUENCE: Final = "kubelet will not start after the next boot"


class _NewField(NamedTuple):
    """A field that no kubelet before `first_minor` has. `similar` is a known field, if any."""

    path: str
    first_minor: int
    similar: str | None = None


def talos_errors(config: KubeletConfig, minor_version: int) -> Report:
    """Return an error for each refused field, or a note if that depends on the Talos release."""
    source = config.source
    settings = source.talos_settings or {}
    # `DELETE` is "$patch: delete", which removes a field instead of setting it.
    protected = [name for name in PROTECTED_FIELDS if settings.get(name, DELETE) != DELETE]
    errors = [_protected_error(protected)] if protected else []
    uncertainties = []
    # Talos decodes the settings with the Kubernetes version that it was built with, which can
    # differ from kubelet's. Without the Talos release, only a field that no known kubelet has is
    # certain to be refused.
    for field in _fields_beyond_release(config):
        if field.first_minor <= max(minor_version, source.minor_version or 0):
            continue  # kubelet has the field, which leaves it to `talos_warnings`.
        if source.talos_version or field.first_minor > NEWEST_KUBELET:
            errors.append(_unknown_error(field))
        else:
            uncertainties.append(
                Note(
                    f"{_condition(field)}. Remove the field, or pass a machine configuration "
                    "whose installer image names the Talos release"
                )
            )
    return resource_errors(config) + Report(findings=errors, unchecked=uncertainties)


def talos_warnings(config: KubeletConfig, minor_version: int | None) -> Iterator[Finding]:
    """Warn about each field that kubelet has, but the release of the installer image lacks.

    This is not an error, because ``talosctl upgrade`` does not update that image.
    """
    source = config.source
    kubelet = max(minor_version or 0, source.minor_version or 0)
    for field in _fields_beyond_release(config):
        if source.talos_version and field.first_minor <= kubelet:
            yield Finding(
                rule=UNKNOWN_KUBELET_FIELD,
                severity=Severity.WARNING,
                summary=f"this Talos release might reject {field.path}",
                message=f"{_condition(field)}. The installer image names an older Talos release.",
                advice=fix(
                    "Run 'talosctl version'. If the node runs a newer release, update the tag of "
                    "the installer image. Otherwise, upgrade Talos before you set the field."
                ),
                setting=field.path,
            )


def receives_options(config: KubeletConfig) -> bool:
    """Return whether ``memoryManagerPolicyOptions`` is set, and Talos cannot refuse it first."""
    refused = (field.path for field in _fields_beyond_release(config))
    return bool(config.memory_manager_policy_options) and OPTIONS_FIELD not in refused


def _fields_beyond_release(config: KubeletConfig) -> Iterator[_NewField]:
    """Yield the fields that the Talos release lacks, or that some release lacks if unknown."""
    source = config.source
    built_with = talos_kubernetes(source.talos_version) if source.talos_version else 0
    for field in dict.fromkeys(_new_fields(source.talos_settings, KIND)):
        if field.first_minor > built_with:
            yield field


def _new_fields(value: object, struct: str, prefix: str = "") -> Iterator[_NewField]:
    """Yield the fields, at any depth, that are unknown or newer than `OLDEST_DECODER`."""
    if isinstance(value, list):
        for item in value:
            yield from _new_fields(item, struct, prefix)
    if not isinstance(value, dict) or struct not in KUBELET_TYPES:
        return
    known = struct_fields(struct)
    for name, item in value.items():
        # A key that is not a name can be a misplaced secret.
        path = prefix + (name if is_field_name(name) else "***")
        if item == DELETE or path in PROTECTED_FIELDS:
            continue
        if name not in known:
            # KEP-6232 proposes memoryManagerPolicyOptions, so no release has it yet. It resembles
            # memoryManagerPolicy, but advice to rename it to that would be wrong.
            similar = None if path == OPTIONS_FIELD else nearest(str(name), known, 0.8)
            yield _NewField(path, _AFTER_KNOWN_KUBELETS, similar)
            continue
        go_type, first_minor = known[name]
        if first_minor > OLDEST_DECODER:
            yield _NewField(path, first_minor)
        yield from _new_fields(item, go_type.removeprefix(LIST).removeprefix("*"), f"{path}.")


def _condition(field: _NewField) -> str:
    """Say which builds of Talos reject a field, and what happens then."""
    return (
        f"If Talos was built with a Kubernetes version before 1.{field.first_minor}, it rejects "
        f"{field.path}, and {_CONSEQUENCE}"
    )


def _protected_error(names: list[str]) -> Finding:
    listed = join_words(names)
    return Finding(
        rule=CONFIG_UNDECODABLE,
        summary=f"Talos does not let you set the kubelet field {names[0]}",
        message=f"Talos sets {listed} for kubelet itself, so it refuses this machine "
        "configuration.",
        advice=fix(f"Remove {listed} from kubelet's settings."),
        setting=names[0],
    )


def _unknown_error(field: _NewField) -> Finding:
    remedy = "Remove the field."
    if field.similar:
        remedy = f"Rename the field to {field.similar}, or remove it."
    elif field.first_minor <= NEWEST_KUBELET:
        remedy = (
            f"Remove the field until Talos and kubelet support Kubernetes 1.{field.first_minor}."
        )
    return Finding(
        rule=CONFIG_UNDECODABLE,
        summary=f"Talos rejects the unknown kubelet field {field.path}",
        message=f"Talos cannot decode kubelet's settings because it does not know {field.path}, "
        f"so {_CONSEQUENCE}. 'talosctl validate' does not detect this.",
        advice=fix(remedy),
        setting=field.path,
    )
