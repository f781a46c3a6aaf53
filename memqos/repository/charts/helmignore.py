"""Decide which files of a chart Helm does not load."""

from __future__ import annotations

import re
from collections.abc import Iterable
from fnmatch import fnmatchcase


HELMIGNORE = ".helmignore"
_MAX_PATTERNS = 200


def parse_helmignore(text: str) -> list[str]:
    r"""Return the patterns of a ``.helmignore`` file that every version of Helm reads alike.

    Helm still applies the others. Source: ``pkg/ignore`` in helm.sh/helm.

    >>> parse_helmignore("# Not needed!\ndocs/\n[a-c].txt"), parse_helmignore("docs/\n!docs/a")
    (['docs/'], [])
    """
    lines = [line.strip(" \t\r") for line in text.split("\n")]
    if any("!" in line for line in lines if not line.startswith("#")):
        return []
    # A plain name or glob, such as "docs/" or "*.md".
    patterns = [line for line in lines if re.fullmatch(r"[\w.*/-]{1,100}", line, re.ASCII)]
    return patterns[:_MAX_PATTERNS]


def is_ignored(patterns: Iterable[str], path: str, is_directory: bool) -> bool:
    """Return whether a result of `parse_helmignore` matches a path below the chart.

    >>> is_ignored(["*.md"], "docs/a.md", False), is_ignored(["/*.md"], "docs/a.md", False)
    (True, False)
    """
    for pattern in patterns:
        if pattern.endswith("/") and not is_directory:
            continue
        rule = pattern.removesuffix("/")
        names = path.split("/") if "/" in rule else path.split("/")[-1:]
        globs = rule.removeprefix("/").split("/")
        if len(names) == len(globs) and all(map(fnmatchcase, names, globs, strict=True)):
            return path != HELMIGNORE
    return False
