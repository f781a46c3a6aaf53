"""Effective protection: who limits whom, and what real kernels kept."""

import pytest

from memqos.memory_qos.protection import CgroupMemory, EffectiveProtection, protect
from tests.support.cgroups import MIB, captured, scenario


def by_path(found: tuple[EffectiveProtection, ...]) -> dict[str, EffectiveProtection]:
    """Return results by path."""
    return {item.cgroup.path: item for item in found}


def shares(
    *cgroups: tuple[str, int, int, int], recursive: bool = True
) -> dict[str, EffectiveProtection]:
    """Compute for (path, usage, min, low) in MiB under global pressure."""
    return by_path(
        protect(
            [CgroupMemory(path, *(value * MIB for value in values)) for path, *values in cgroups],
            recursive=recursive,
            page_size=4096,
        )
    )


def test_an_ancestor_without_protection_is_to_blame() -> None:
    """A claim is limited by the first ancestor that has nothing."""
    found = shares(("/k", 300, 0, 0), ("/k/p", 200, 0, 128), ("/k/p/c", 200, 0, 128))

    assert (found["/k/p"].effective_low, found["/k/p"].low_limited_by) == (0, "/k")
    assert (found["/k/p/c"].effective_low, found["/k/p/c"].low_limited_by) == (0, "/k")


def test_nothing_limits_what_is_covered() -> None:
    """All that is used is protected."""
    found = shares(("/k", 300, 300, 0), ("/k/a", 200, 256, 0))

    assert (found["/k/a"].effective_min, found["/k/a"].min_limited_by) == (200 * MIB, None)
    assert found["/k/a"].claimed_min == 200 * MIB


def test_unused_is_not_evaluated() -> None:
    """Less than a page in use, or a usage that cannot be read, is no protection at all."""
    found = by_path(
        protect(
            [CgroupMemory("/a", 4095, MIB, MIB), CgroupMemory("/b", None, MIB, 0)],
            recursive=True,
            page_size=4096,
        )
    )

    assert {(item.effective_min, item.effective_low) for item in found.values()} == {(None, None)}


def test_children_that_grew_after_their_parent_was_read() -> None:
    """A cgroup uses at least what its children do; what was read is what is shown."""
    found = shares(("/k", 0, 100, 0), ("/k/a", 60, 60, 0), ("/k/b", 40, 40, 0))

    assert [found[path].effective_min for path in ("/k/a", "/k/b")] == [60 * MIB, 40 * MIB]
    assert found["/k"].cgroup.usage == 0


def test_order_does_not_matter() -> None:
    """Children may come before their parents; the answer is parents first."""
    cgroups = [CgroupMemory("/a/b", MIB, MIB, 0), CgroupMemory("/a", MIB, MIB, 0)]
    found = protect(cgroups, recursive=True, page_size=4096)

    assert [item.cgroup.path for item in found] == ["/a", "/a/b"]


# --- what real kernels kept --------------------------------------------------------------------

# Four cgroups held 200 MiB of page cache each, and a hog took what was left.
RESULTS = scenario("protect-results")
HELD = [
    ("protect-full", "t0-full-before", True, ["protect-full", "protect-full-b", "protect-full-c"]),
    ("protect-full-6.1", "t0-full-before", True, ["protect-full-6.1", "protect-full-6.1-b"]),
    ("protect-full-6.1", "t0-full-before", False, ["protect-full-norecursive-6.1"]),
    (
        "protect-full-nomglru",
        "t0-full-before",
        True,
        ["protect-full-nomglru", "protect-full-nomglru-b"],
    ),
]


def predict(name: str, time: str, *, recursive: bool) -> dict[str, EffectiveProtection]:
    """Compute protection of a captured tree, by the names of its pods' containers."""
    cgroups = [
        CgroupMemory(
            path,
            int(files.get("memory.current", 0)),
            int(files.get("memory.min", 0)),
            int(files.get("memory.low", 0)),
        )
        for path, files in captured(name, time).items()
    ]
    found = by_path(protect(cgroups, recursive=recursive, page_size=4096))
    names = scenario(name)["containers"].items()
    return {key: found[path] for key, path in names if path in found}


@pytest.mark.parametrize(("name", "time", "recursive", "runs"), HELD)
def test_memory_min_held(name: str, time: str, recursive: bool, runs: list[str]) -> None:
    """In every run g1 kept what its effective memory.min says, under MGLRU, too."""
    expected = predict(name, time, recursive=recursive)["g1"].effective_min

    assert expected is not None
    for run in runs:
        # Page cache alone was measured; 2 MiB are anonymous and kernel memory.
        assert RESULTS[run]["g1"] >= expected - 2 * MIB, run


@pytest.mark.parametrize(
    ("name", "recursive", "run"),
    [
        ("protect-full-6.1", False, "protect-full-norecursive-6.1"),
        ("protect-full-nomglru", False, "protect-full-norecursive-nomglru"),
        ("protect-full-nomglru", True, "protect-full-nomglru"),
    ],
)
def test_memory_low_held_without_mglru(name: str, recursive: bool, run: str) -> None:
    """Without MGLRU b1 kept its effective memory.low, and not more where nothing is shared."""
    expected = predict(name, "t0-full-before", recursive=recursive)["b1"].effective_low

    assert expected is not None
    assert RESULTS[run]["b1"] == pytest.approx(expected, abs=2 * MIB)


def test_memory_low_did_not_hold_with_mglru() -> None:
    """The counterexample: with MGLRU b1 lost most of what memory.low should keep."""
    expected = predict("protect-full", "t0-full-before", recursive=True)["b1"].effective_low

    assert expected is not None
    assert expected > 200 * MIB  # all of its page cache, and what else it uses
    assert RESULTS["protect-full-b"]["b1"] < 20 * MIB


def test_shared_protection_held_together() -> None:
    """With kubepods alone at 400 MiB its children shared it, and kept some 400 MiB together."""
    found = predict("protect-top-6.1", "t0-top-before", recursive=True)
    expected = sum(found[name].effective_min or 0 for name in ("g1", "b1", "e1"))
    kept = sum(RESULTS["protect-top-6.1"][name] for name in ("g1", "b1", "e1"))

    assert expected == pytest.approx(400 * MIB, abs=2 * MIB)
    assert kept == pytest.approx(expected, abs=4 * MIB)
    assert RESULTS["protect-top-6.1"]["other"] == 0


def test_stale_leaves_lost_like_the_unprotected() -> None:
    """Leaf values below ancestors at 0 are worth nothing, to the formula and to the kernel."""
    tree = predict("protect-full-6.1", "t0-full-before", recursive=True)
    stale = [
        CgroupMemory("/k", 600 * MIB, 0, 0),
        CgroupMemory("/k/g1", 200 * MIB, tree["g1"].cgroup.min, 0),
        CgroupMemory("/k/b1", 200 * MIB, 0, tree["b1"].cgroup.low),
        CgroupMemory("/k/e1", 200 * MIB, 0, 0),
    ]
    found = protect(stale, recursive=True, page_size=4096)
    kept = RESULTS["protect-stale-6.1"]

    assert {item.effective_min for item in found} | {item.effective_low for item in found} == {0}
    assert len(set(kept.values())) == 1
