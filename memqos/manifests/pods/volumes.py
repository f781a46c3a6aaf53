"""Read the ``sizeLimit`` of each emptyDir in memory, which kubelet makes the size of a tmpfs.

Source: ``calculateEmptyDirMemorySize`` in kubelet, for which a size of 0 means no limit.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from memqos.base.quantity import MIB
from memqos.errors import QuantityError, UnrenderedError
from memqos.formats import fields
from memqos.manifests.documents.names import PLACEHOLDER, parse_name


_LARGEST_PAGE_BYTES = MIB


class VolumeSizeError(QuantityError):
    """The API server rejects a size. `text` is that size as written."""

    def __init__(self, message: str, text: str, path: str) -> None:
        super().__init__(message, path=path)
        self.text = text


class SmallVolume(NamedTuple):
    """A volume whose size is less than a page on some nodes. `text` is that size as written."""

    index_in_pod: int
    name: str
    text: str
    size_bytes: int


def small_volumes(volumes: object, path: str) -> Iterator[SmallVolume]:
    """Yield the small ones among the ``volumes`` of a PodSpec.

    Raises:
        InputError: The API server rejects a size or a name.
    """
    for index, volume in enumerate(volumes if isinstance(volumes, list) else ()):
        empty_dir = volume.get("emptyDir") if isinstance(volume, dict) else None
        if not isinstance(empty_dir, dict) or empty_dir.get("medium") != "Memory":
            continue
        value, size_path = empty_dir.get("sizeLimit"), f"{path}[{index}].emptyDir.sizeLimit"
        # Unlike a limit, this size is not needed to plan the pod, so it may be a variable.
        if value is None or PLACEHOLDER in str(value):
            continue
        text = value.strip(" ") if isinstance(value, str) else value
        try:
            size_bytes = fields.quantity(text, size_path).value
        except UnrenderedError:
            continue
        except QuantityError as error:
            raise VolumeSizeError(error.message, str(text), size_path) from None
        if size_bytes < 0:
            raise VolumeSizeError(f"{text} is negative", str(text), size_path)
        if 0 < size_bytes < _LARGEST_PAGE_BYTES:
            name = parse_name(volume.get("name"), f"{path}[{index}].name")
            yield SmallVolume(index, name, str(text), size_bytes)
