"""Tests for effective protection, including measurements from real kernels."""

import pytest

from memqos.memory_qos.protection import CgroupMemory, EffectiveProtection, protect
from tests.support.memory_qos.cgroups import MIB, captured, scenario


def by_path(protections: tuple[EffectiveProtection, ...]) -> dict[str, EffectiveProtection]:
    """Return results by path."""
    return {item.cgroup.path: item for item in protections}


def shares(
    *cgroups: tuple[str, int, int, int], recursive: bool = True
) -> dict[str, EffectiveProtection]:
    """Calculate effective protection for (path, usage, min, low) tuples in MiB."""
    return by_path(
        protect(
            [CgroupMemory(path, *(value * MIB for value in values)) for path, *values in cgroups],
            recursive=recursive,
            page_size=4096,
        )
    )


def test_unprotected_ancestor_cancels_protection() -> None:
    protections = shares(("/k", 300, 0, 0), ("/k/p", 200, 0, 128), ("/k/p/c", 200, 0, 128))

    assert (protections["/k/p"].effective_low, protections["/k/p"].low_limited_by) == (0, "/k")
    assert (protections["/k/p/c"].effective_low, protections["/k/p/c"].low_limited_by) == (0, "/k")


def test_fully_protected_cgroup_has_no_limiting_ancestor() -> None:
    protections = shares(("/k", 300, 300, 0), ("/k/a", 200, 256, 0))

    assert (protections["/k/a"].effective_min, protections["/k/a"].min_limited_by) == (
        200 * MIB,
        None,
    )
    assert protections["/k/a"].claimed_min == 200 * MIB


def test_cgroup_without_usage_has_no_effective_values() -> None:
    protections = by_path(
        protect(
            [CgroupMemory("/a", 4095, MIB, MIB), CgroupMemory("/b", None, MIB, 0)],
            recursive=True,
            page_size=4096,
        )
    )

    assert {(item.effective_min, item.effective_low) for item in protections.values()} == {
        (None, None)
    }


def test_outdated_parent_usage_does_not_reduce_protection() -> None:
    protections = shares(("/k", 0, 100, 0), ("/k/a", 60, 60, 0), ("/k/b", 40, 40, 0))

    assert [protections[path].effective_min for path in ("/k/a", "/k/b")] == [60 * MIB, 40 * MIB]
    assert protections["/k"].cgroup.usage == 0


def test_results_list_parents_first_for_any_input_order() -> None:
    cgroups = [CgroupMemory("/a/b", MIB, MIB, 0), CgroupMemory("/a", MIB, MIB, 0)]
    protections = protect(cgroups, recursive=True, page_size=4096)

    assert [item.cgroup.path for item in protections] == ["/a", "/a/b"]


# Four cgroups held 200 MiB of page cache each, while another process exhausted the memory.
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
    """Calculate effective protection in a captured tree, by container name."""
    cgroups = [
        CgroupMemory(
            path,
            int(files.get("memory.current", 0)),
            int(files.get("memory.min", 0)),
            int(files.get("memory.low", 0)),
        )
        for path, files in captured(name, time).items()
    ]
    protections = by_path(protect(cgroups, recursive=recursive, page_size=4096))
    names = scenario(name)["containers"].items()
    return {key: protections[path] for key, path in names if path in protections}


@pytest.mark.parametrize(("name", "time", "recursive", "runs"), HELD)
def test_kernel_kept_the_effective_memory_min(
    name: str, time: str, recursive: bool, runs: list[str]
) -> None:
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
def test_kernel_without_mglru_kept_the_effective_memory_low(
    name: str, recursive: bool, run: str
) -> None:
    expected = predict(name, "t0-full-before", recursive=recursive)["b1"].effective_low

    assert expected is not None
    assert RESULTS[run]["b1"] == pytest.approx(expected, abs=2 * MIB)


def test_kernel_with_mglru_reclaimed_below_memory_low() -> None:
    expected = predict("protect-full", "t0-full-before", recursive=True)["b1"].effective_low

    assert expected is not None
    assert expected > 200 * MIB  # more than its page cache
    assert RESULTS["protect-full-b"]["b1"] < 20 * MIB


def test_kernel_shared_a_parents_protection_among_its_children() -> None:
    protections = predict("protect-top-6.1", "t0-top-before", recursive=True)
    expected = sum(protections[name].effective_min or 0 for name in ("g1", "b1", "e1"))
    kept = sum(RESULTS["protect-top-6.1"][name] for name in ("g1", "b1", "e1"))

    assert expected == pytest.approx(400 * MIB, abs=2 * MIB)
    assert kept == pytest.approx(expected, abs=4 * MIB)
    assert RESULTS["protect-top-6.1"]["other"] == 0


def test_kernel_ignored_protection_below_an_unprotected_parent() -> None:
    tree = predict("protect-full-6.1", "t0-full-before", recursive=True)
    stale = [
        CgroupMemory("/k", 600 * MIB, 0, 0),
        CgroupMemory("/k/g1", 200 * MIB, tree["g1"].cgroup.min, 0),
        CgroupMemory("/k/b1", 200 * MIB, 0, tree["b1"].cgroup.low),
        CgroupMemory("/k/e1", 200 * MIB, 0, 0),
    ]
    protections = protect(stale, recursive=True, page_size=4096)
    kept = RESULTS["protect-stale-6.1"]

    assert {item.effective_min for item in protections} | {
        item.effective_low for item in protections
    } == {0}
    assert len(set(kept.values())) == 1
