"""Read a Secret as far as the repository states it in plain text."""

from __future__ import annotations

import base64

from memqos.errors import InputError
from memqos.formats.fields import has_ciphertext, is_ciphertext, lookup
from memqos.formats.helm_values import parse_values
from memqos.repository.files.facts import Facts, Ignored
from memqos.repository.kustomizations.model import Kustomization


def secret_text(secret: object, key: str) -> str | None:
    """Return the text under a key, or None if it is missing, empty or encrypted.

    >>> secret_text({"data": {"size": "MUdp"}}, "size")
    '1Gi'
    """
    text = lookup(secret, "stringData", key)
    if text is None and isinstance(encoded := lookup(secret, "data", key), str):
        try:
            text = base64.b64decode(encoded.replace("\n", ""), validate=True).decode()
        except ValueError:  # Both SOPS and git-crypt leave no text in Base64.
            return None
    # An empty file stands in for one of a secretGenerator that is not committed.
    return text if isinstance(text, str) and text and not is_ciphertext(text) else None


def has_plain_values(text: str) -> bool:
    """Return False for an encrypted file of values. Only SOPS leaves a mapping of it."""
    try:
        return not has_ciphertext(parse_values(text.encode("utf-8", "replace"), "-"))
    except InputError:
        return False


def ignored_secret_files(source: Kustomization, facts: Facts) -> list[str]:
    """Return the files of a ``secretGenerator`` that only this work tree has.

    They count as missing, so that a laptop gives the same answer as CI, and shows none of them.
    """
    files = sorted(source.inputs.secret_files)
    questions = [Ignored(source.inputs.files[path], source.root) for path in files]
    facts.require(questions)
    return [path for path, question in zip(files, questions, strict=True) if facts[question]]
