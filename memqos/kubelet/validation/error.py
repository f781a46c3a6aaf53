"""The `ConfigError` type, which describes a setting that kubelet rejects."""

from __future__ import annotations

from collections.abc import Mapping

from attrs import frozen


#: The prefix of kubelet's validation messages.
INVALID = "invalid configuration: "


@frozen
class ConfigError:
    """A setting that kubelet rejects.

    Attributes:
        code: The finding code, such as ``factor-range``.
        message: The problem.
        fields: KubeletConfiguration fields that correct it; None removes a field.
        fix: An imperative sentence that describes the correction.
        side_effects: What else the correction changes.
    """

    code: str
    message: str
    fields: Mapping[str, object]
    fix: str = "Correct the configuration."
    side_effects: tuple[str, ...] = ()


def reject(code: str, message: str, **fields: object) -> ConfigError:
    """Build a `ConfigError` whose fix is to set `fields`."""
    return ConfigError(code, message, fields)
