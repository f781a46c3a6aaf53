"""Give a path below the working directory one spelling, however the user wrote it.

Findings, baselines and ignore rules name files as text. CI often passes the workspace by its
absolute path where a developer passes a dot, and both must get the same result.
"""

from __future__ import annotations

import os
import re


# A path that may have another spelling, at the start of a subject or after one of its separators.
# It matches twice in "Deployment/shop/web@/repository/chart+./values.yaml".
_PATH_IN_SUBJECT = r"(?:^|(?<=[@+:]))(?:{working_directory}|/|\.\.?(?![^/+:]))[^+:]*"


def respell(path: str) -> str:
    """Spell a path relative to the working directory if it is below that, and else leave it."""
    if path in ("", "-") or "\0" in path or "://" in path:  # None is the name of a file.
        return path
    if not os.path.isabs(path) and ".." not in path.split("/"):
        relative = os.path.normpath(path)
    else:
        relative = os.path.relpath(_resolve_directories(path))
        # Every path is below "/", where a relative one would only be harder to read.
        if relative.split("/")[0] == ".." or os.getcwd() == "/":
            return path
    return path if relative == "-" else relative  # A file named "-" is not standard input.


def respell_subject(subject: str) -> str:
    """Apply `respell` to each path in a `Finding.pod`, or in a pattern for one."""
    # The working directory can have a separator in its own name, as in "/builds/c++".
    pattern = _PATH_IN_SUBJECT.format(working_directory=re.escape(os.getcwd()))
    return re.sub(pattern, lambda match: respell(match[0]), subject)


def _resolve_directories(path: str) -> str:
    if os.path.isdir(path):
        return os.path.realpath(path)
    # A link to a file keeps its own name, which can decide how the file is read.
    return os.path.join(os.path.realpath(os.path.dirname(path)), os.path.basename(path))
