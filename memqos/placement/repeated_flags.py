"""Name every file of a flag that advice edits, if kubelet gets that flag from several files.

kubelet combines the copies of some flags. If two files have ``--reserved-memory``, writing the new
value into one of them, or into both, repeats a NUMA node, and kubelet exits.
"""

from __future__ import annotations

from collections.abc import Sequence

from memqos.base.wording import join_words
from memqos.kubelet.sources.flags.conversion import flag_name
from memqos.placement.places import PlacedEdit
from memqos.placement.site import Site


def keep_one_copy(places: Sequence[PlacedEdit], site: Site) -> list[str]:
    """Return an instruction for each repeated flag that these edits change."""
    return [
        f"The {flag_name(name)} flag is in {join_words(files)}. Keep one copy that has the whole "
        "new value, and remove the others."
        for name, files in files_of_repeated_flags(places, site).items()
    ]


def files_of_repeated_flags(places: Sequence[PlacedEdit], site: Site) -> dict[str, list[str]]:
    """Return the files of each repeated flag that these edits change, by its field."""
    # A platform would overwrite those files, so its edits are for its own settings.
    if site.config is None or site.distribution.generates_config:
        return {}
    edited = {name for placed in places if placed.edit.as_flags for name in placed.edit.fields}
    repeated = site.config.source.repeated_flags
    return {name: files for name, files in repeated.items() if name in edited}
