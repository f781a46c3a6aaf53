"""Name every file of a flag that advice edits, if that flag appears in several files.

kubelet combines the copies of some flags. If two files have ``--reserved-memory``, writing the new
value into one of them, or into both, repeats a NUMA node, and kubelet exits. The advice does not
say which copy to keep, because some flags must be repeated, and a file can be overridden.
"""

from __future__ import annotations

from collections.abc import Sequence

from memqos.base.wording import join_words
from memqos.kubelet.sources.flags.conversion import flag_name
from memqos.placement.places import PlacedEdit
from memqos.placement.site import Site


def repeated_flag_cautions(places: Sequence[PlacedEdit], site: Site) -> list[str]:
    """Return a caution for each repeated flag that these edits change."""
    return [
        f"The {flag_name(name)} flag appears in {join_words(files)}, so changing one file may not "
        "be enough. Before kubelet restarts, make sure that no old or duplicate value remains."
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
