"""Say which files a deployer takes from a folder that it does not build as a kustomization.

Source: ``getPotentiallyValidManifestFile`` in Argo CD's reposerver/repository, which matches with
github.com/gobwas/glob.
"""

from __future__ import annotations

import re

from attrs import frozen


# One part of a glob: an escaped character, a class such as [!a-c], or any other character.
_GLOB_PART = re.compile(r"\\(?P<escaped>.)|\[(?P<not>!?)(?P<class>[^\]\[\\]+)\]|.", re.DOTALL)
_WILDCARDS = {"*": ".*", "?": "."}


@frozen(kw_only=True)
class FolderListing:
    """The files of a folder that count as manifests. The defaults are those of Flux.

    Attributes:
        extensions: How their names end.
        recurses: Whether those in subfolders count too.
        include: A glob that their paths in the folder must match, or an empty string.
        exclude: Likewise, one that they must not match.
    """

    extensions: tuple[str, ...] = (".yaml", ".yml")
    recurses: bool = True
    include: str = ""
    exclude: str = ""

    @property
    def selection(self) -> str:
        """What tells it from another part of the folder. It is empty if there is no glob."""
        return f":{self.include}:{self.exclude}" if self.include or self.exclude else ""

    def selects(self, path: str) -> bool:
        """Return whether a file counts, given its path in the folder.

        >>> FolderListing(include="{*/app,web}.yaml", exclude="test/*").selects("apps/db/app.yaml")
        True
        """
        if not path.endswith(self.extensions) or (self.exclude and _matches(self.exclude, path)):
            return False
        return not self.include or _matches(self.include, path)


def _matches(glob: str, path: str) -> bool:
    """Match a glob whose wildcards also match a slash. An invalid one matches nothing."""
    # A pull request chooses the glob, and Python's own engine could need years for it.
    import re2  # noqa: PLC0415 - few repositories need it

    options = re2.Options()
    options.log_errors = False
    try:
        pattern = re2.compile(_as_pattern(glob).encode("utf-8", "replace"), options)
    except re2.error:
        return False
    return pattern.fullmatch(path.encode("utf-8", "replace")) is not None


def _as_pattern(glob: str) -> str:
    parts, depth = [], 0
    for part in _GLOB_PART.finditer(glob):
        if part["class"]:
            members = "-".join(map(re.escape, part["class"].split("-")))
            parts.append(f"[{'^' if part['not'] else ''}{members}]")
        elif part[0] == "{":
            parts.append("(?:")
            depth += 1
        elif part[0] == "," and depth:
            parts.append("|")
        elif part[0] == "}" and depth:
            parts.append(")")
            depth -= 1
        else:
            parts.append(_WILDCARDS.get(part[0]) or re.escape(part["escaped"] or part[0]))
    return "".join(parts)
