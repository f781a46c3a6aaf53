"""Read a Secret as far as the repository states it in plain text."""

from __future__ import annotations

import base64
import re

from memqos.errors import InputError
from memqos.formats.fields import has_ciphertext, is_ciphertext, lookup
from memqos.formats.helm_values import parse_values
from memqos.repository.files.facts import Facts, File, Ignored, text_of
from memqos.repository.releases.model import Declaration
from memqos.repository.releases.references import References


# A word in a path such as "apps/secret.example.yaml" or "docs/samples/db.yaml".
_EXAMPLE = re.compile(r"example|sample|template", re.IGNORECASE)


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


def is_from_ignored_file(secret: Declaration, text: str, facts: Facts) -> bool:
    """Return whether only this work tree has a Secret, or the file from which it got some text."""
    root = secret.provenance.root
    questions = [Ignored(name, root) for group in secret.files for name in group]
    facts.require(questions)
    ignored = {question.path for question in questions if facts[question]}
    files = (File(name, root) for name in sorted(ignored))
    return secret.file in ignored or any(text in text_of(file, facts) for file in files)


def is_example(secret: Declaration, release: Declaration, references: References) -> bool:
    """Return whether a Secret probably only shows what someone must create in the cluster."""

    def is_deployed(item: Declaration) -> bool:
        routes = (each.provenance.route for each in references.as_deployed(item))
        return bool(item.provenance.source_files) or any(route.names for route in routes)

    if is_deployed(secret):
        return False
    words = set(_EXAMPLE.findall(secret.file)) - set(_EXAMPLE.findall(release.file))
    return is_deployed(release) or bool(words)
