"""Find the keys that a chart's ``values.schema.json`` declares. Nothing is validated."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from typing import Any

from memqos.formats.fields import list_at, lookup
from memqos.formats.helm_values import Path


#: In a path, it stands for any key or index.
ANY_KEY = "*"
# A schema can refer to itself, so its paths need not end.
_MAX_VISITED_PATHS = 5000


class ValuesSchema:
    """A JSON Schema. References to other files are not followed."""

    def __init__(self, root: object) -> None:
        self._root = root

    def declares(self, path: Path) -> bool:
        """Return whether it names the last key of a path. The keys above may match wildcards."""
        nodes = [self._root]
        for step in path[:-1]:
            nodes = [child for key, child in self._children(nodes) if key in (step, ANY_KEY)]
        return any(key == path[-1] for key, _ in self._children(nodes))

    def paths_ending_in(self, name: str) -> Iterator[Path]:
        """Yield the paths of the properties with a name, starting with the shortest."""
        pending: deque[tuple[Path, object]] = deque([((), self._root)])
        visited = 0
        while pending and visited < _MAX_VISITED_PATHS:
            path, node = pending.popleft()
            for key, child in self._children([node]):
                visited += 1
                if key == name:
                    yield (*path, key)
                else:
                    pending.append(((*path, key), child))

    def _children(self, nodes: Iterable[object]) -> Iterator[tuple[str, object]]:
        """Yield the key and the schema of everything that can be directly inside some nodes."""
        for node in self._alternatives(nodes):
            if isinstance(properties := node.get("properties"), dict):
                yield from properties.items()
            wildcards = [node.get("items"), node.get("additionalProperties")]
            if isinstance(patterns := node.get("patternProperties"), dict):
                wildcards += patterns.values()
            yield from ((ANY_KEY, child) for child in wildcards if isinstance(child, dict))

    def _alternatives(self, nodes: Iterable[object]) -> Iterator[dict[str, Any]]:
        """Yield the nodes, and every other one that can describe the same value."""
        pending, seen = list(nodes), set()
        while pending:
            node = pending.pop()
            if not isinstance(node, dict) or id(node) in seen:
                continue
            seen.add(id(node))
            yield node
            pending += [node.get("then"), node.get("else")]
            for keyword in ("allOf", "anyOf", "oneOf"):
                pending += list_at(node, keyword)
            if (reference := str(node.get("$ref"))).startswith("#/"):
                pending.append(lookup(self._root, *reference.split("/")[1:]))
