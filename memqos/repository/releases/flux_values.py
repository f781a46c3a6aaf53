"""Merge the ``valuesFrom`` and the ``values`` of a Flux HelmRelease.

A *holder* is the ConfigMap or the Secret that an item of ``valuesFrom`` names.

Source: ``ChartValuesFromReferences`` in fluxcd/pkg.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from memqos.formats.fields import list_at, lookup, text_at
from memqos.formats.helm_values import Parameter, value_at
from memqos.manifests.documents.kinds import DATA_KINDS
from memqos.manifests.documents.names import PLACEHOLDER
from memqos.repository.files.errors import Cause
from memqos.repository.files.facts import Facts
from memqos.repository.kustomizations.missing_parts import OTHER_KEYS
from memqos.repository.releases.model import (
    Declaration,
    Layer,
    Mistakes,
    OutOfScopeError,
    ReleaseFieldError,
    ValuesText,
    WrittenError,
)
from memqos.repository.releases.placeholders import (
    without_variables,
    yaml_without_variables,
)
from memqos.repository.releases.references import References, remote_keys, without_hash
from memqos.repository.releases.secrets import (
    has_plain_values,
    is_example,
    is_from_ignored_file,
    secret_text,
)
from memqos.repository.releases.value_fields import (
    reference_errors,
)
from memqos.repository.releases.variables import disables_substitution


def name_reference(kind: str) -> str:
    """Return the configuration with which Kustomize updates the names in ``valuesFrom``."""
    field = "{kind: HelmRelease, path: spec/valuesFrom/name}"
    return f"{{nameReference: [{{kind: {kind}, fieldSpecs: [{field}]}}]}}"


def find_holder(
    entry: object, item: Declaration, references: References, facts: Facts, mistakes: Mistakes
) -> Declaration | None:
    """Return the holder for an item of ``valuesFrom``, or None if its values are unknown."""
    if errors := list(reference_errors(entry)):
        mistakes += errors
        return None
    kind, name = text_at(entry, "kind"), text_at(entry, "name")
    if kind not in DATA_KINDS or "${" in _values_key(entry):
        return None
    field = f"spec.valuesFrom.{without_hash(name)}"
    renamed = references.find_renamed(entry, item)
    if renamed and (kind == "ConfigMap" or _is_stated(entry, renamed, facts)):
        message = (
            f"Kustomize changes the name of the {kind} {name}, but not the name in valuesFrom. "
            f"Save {name_reference(kind)} in a file, and list that under configurations in the "
            "release's kustomization.yaml"
        )
        mistakes.append(ReleaseFieldError(f"{field}.name", message))
        return None
    holder = _find(entry, item, references)
    remote = remote_keys(entry, holder, item)
    is_in_remote_base = OTHER_KEYS in remote and referenced_text(entry, holder) is None
    if is_in_remote_base or not remote.isdisjoint(("", _values_key(entry))):
        message = (
            f"the text under {_values_key(entry)} in the {kind} {without_hash(name)} may be remote"
        )
        mistakes.append(WrittenError(field, message, Cause.REMOTE_VALUES, None))
        return None
    if kind == "Secret":
        if holder is None or is_example(holder, item, references):
            return None
        parts = holder.provenance.missing_parts
        if any(part.overrides and part.is_in(kind, holder.name) for part in parts):
            return None
        return holder if _is_stated(entry, holder, facts) else None
    # Something in the cluster can fill an empty ConfigMap.
    has_data = holder is not None and bool(holder.body.get("data"))
    is_required = lookup(entry, "optional") is not True
    if has_data and is_required and referenced_text(entry, holder) is None:
        message = (
            f"the ConfigMap {name} has no text under {_values_key(entry)}. Set valuesKey to the "
            "key that has the values"
        )
        mistakes.append(ReleaseFieldError(f"{field}.valuesKey", message))
    return holder


def _find(entry: object, item: Declaration, references: References) -> Declaration | None:
    try:
        return references.find(entry, item)
    except OutOfScopeError:
        if lookup(entry, "kind") == "Secret":  # An example often stands beside the encrypted one.
            return None
        raise


def _is_stated(entry: object, secret: Declaration, facts: Facts) -> bool:
    """Return whether the repository has the text that an item takes from a Secret."""
    text = _text_without_variables(entry, secret)
    if text is None or not (text_at(entry, "targetPath") or has_plain_values(text)):
        return False
    return not is_from_ignored_file(secret, text, facts)


def gets_variables(entry: object, holder: Declaration) -> bool:
    """Return whether Flux substitutes in the text for an item. It sees nothing in Base64."""
    is_encoded = holder.kind == "Secret" and not lookup(
        holder.body, "stringData", _values_key(entry)
    )
    return not (is_encoded or disables_substitution(holder.body))


def value_layers(item: Declaration, holders: Sequence[Declaration | None]) -> Iterator[Layer]:
    """Yield the layers, given the holder for each item of ``valuesFrom``."""
    inline = _inline_values(item)
    parameters = []
    for entry, holder in zip(list_at(item.body, "spec", "valuesFrom"), holders, strict=True):
        text = _text_without_variables(entry, holder)
        if target_path := text_at(entry, "targetPath"):
            if text is not None or lookup(entry, "optional") is not True:
                parameters.append(
                    _parameter(target_path, PLACEHOLDER if text is None else text, entry)
                )
                yield parameters[-1]
        elif text is not None:
            name = without_hash(text_at(entry, "name"))
            yield ValuesText(text, f"the values in its {text_at(entry, 'kind')} {name}")
    yield inline
    # Flux also writes a value with a path into the inline values, if they have that path.
    yield from (item for item in parameters if value_at(inline, item.path()) is not None)


def _inline_values(item: Declaration) -> Mapping[str, Any]:
    values = lookup(item.body, "spec", "values")
    if not disables_substitution(item.body):
        values = without_variables(values, keeps_defaults=True)
    return values if isinstance(values, dict) else {}


def _text_without_variables(entry: object, holder: Declaration | None) -> str | None:
    text = referenced_text(entry, holder)
    if holder is None or text is None or not gets_variables(entry, holder):
        return text
    replace_unknown = without_variables if text_at(entry, "targetPath") else yaml_without_variables
    return replace_unknown(text)


def referenced_text(entry: object, holder: Declaration | None) -> str | None:
    """Return the text for an item of ``valuesFrom``, or None if only the cluster has it."""
    if holder and holder.kind == "Secret":
        return secret_text(holder.body, _values_key(entry))
    text = lookup(holder.body, "data", _values_key(entry)) if holder else None
    return text if isinstance(text, str) else None


def _values_key(entry: object) -> str:
    return text_at(entry, "valuesKey") or "values.yaml"


def _parameter(path: str, text: str, entry: Mapping[str, Any]) -> Parameter:
    is_quoted = text[:1] in ("'", '"') and text.endswith(text[0])
    if is_quoted:
        return Parameter(path, text.strip("'\""), is_string=True)
    return Parameter(path, text, is_string=entry.get("literal") is True)
