"""Tests for victim selection, preferences and guards."""

from __future__ import annotations

from typing import Any

import pytest

from memqos.cgroup.paths import MOUNT
from memqos.errors import InputError
from memqos.findings import Report
from memqos.oom.candidates import (
    ATTRIBUTES,
    Guards,
    find_candidates,
    parse_preferences,
    preference_of,
    select_victim_in_tree,
)
from memqos.oom.config import parse_config
from memqos.oom.layout import OOMClass, detect_layout
from memqos.oom.victim import (
    Candidate,
    Eligibility,
    Preference,
    Selection,
    score_candidate,
    select_victim,
)


A = "5f0c9a1e-0000-4000-8000-00000000000a"
B = "5f0c9a1e-0000-4000-8000-00000000000b"
STATIC = "0123456789abcdef0123456789abcdef"
PREFER, DEFAULT, AVOID, NEVER = Preference
LOW, HIGH = OOMClass.BESTEFFORT, OOMClass.GUARANTEED


def test_preferences_skip_comments_and_keep_the_most_protective_entry() -> None:
    text = f"# pods\n\n{A} avoid\n\t{B}   never # the database\n{STATIC} prefer\n{A} prefer\r\n"
    assert parse_preferences(text) == {A: AVOID, B: NEVER, STATIC: PREFER}
    assert parse_preferences("") == {}


@pytest.mark.parametrize("end", ["\u2028", "\x85", "\x0c"])
def test_only_lf_and_crlf_end_a_preference_line(end: str) -> None:
    text = f"# one{end}{B} never\r\n{A} avoid # b{end}c\r\n"
    assert parse_preferences(text) == {A: AVOID}
    with pytest.raises(InputError) as caught:
        parse_preferences(f"{text}slip\r\n")
    assert caught.value.line == 3


@pytest.mark.parametrize(
    "line",
    [
        A,
        f"{A} plain",
        f"{A} Never",
        f"{A} never ever",
        f"never {A}",
        f"pod{A} never",
        f"{A[:-1]} never",
        f"{A.upper()} never",
        f"{A.replace('-', '_')} never",
        "* never",
    ],
)
def test_malformed_preference_reports_its_line(line: str) -> None:
    expected = r"expected a pod UID followed by one of: prefer, avoid, never$"
    with pytest.raises(InputError, match=expected) as caught:
        parse_preferences(f"{B} never\n# next\n{line}\n")
    assert caught.value.line == 3


@pytest.mark.parametrize(
    "path",
    [
        f"kubepods/pod{A}",
        f"kubepods.slice/kubepods-pod{A.replace('-', '_')}.slice",
    ],
)
def test_uid_matches_with_both_cgroup_drivers(path: str) -> None:
    assert preference_of(path, {A: AVOID}) is AVOID
    assert preference_of(path, {B: AVOID}) is DEFAULT


@pytest.mark.parametrize("before", ["", "pod", "kubepods-burstable-pod", "abcdef0123456789"])
@pytest.mark.parametrize("uid", [A, STATIC])
def test_uid_matches_after_a_hexadecimal_prefix(before: str, uid: str) -> None:
    assert preference_of(f"x/{before}{uid}", {B: NEVER, uid: AVOID}) is AVOID
    assert preference_of(f"x/{before}{uid[:-1]}", {uid: AVOID}) is DEFAULT


def test_uid_prefix_protects_a_pod() -> None:
    for name in (A, A.replace("-", "_")):
        assert preference_of(f"x/pod{name}", {A: PREFER}, (), [A[:13]]) is NEVER
    assert preference_of(f"kubepods/x{A}/pod", {}, (), [A[:13]]) is DEFAULT


@pytest.mark.parametrize(
    ("attributes", "expected"),
    [
        ([], DEFAULT),
        (["trusted.oomd_prefer"], PREFER),
        (["trusted.oomd_avoid"], AVOID),
        (["user.oomd_avoid"], AVOID),
        (["user.oomd_omit"], NEVER),
        (["trusted.oomd_prefer", "user.oomd_avoid"], AVOID),
        ([*ATTRIBUTES], NEVER),
    ],
)
def test_most_protective_extended_attribute_wins(
    attributes: list[str], expected: Preference
) -> None:
    assert preference_of("system/x", {}, attributes) is expected
    assert preference_of(f"kubepods/pod{A}", {A: NEVER}, attributes) is NEVER


PATH = f"{MOUNT}/kubepods/besteffort/pod1"


def test_candidate_sizes_come_from_the_matching_files() -> None:
    names = ("current", "peak", "max", "swap.current")
    files = {f"memory.{name}": f"{size}\n" for size, name in enumerate(names, start=1)}
    (candidate,) = find_candidates({"kubepods/besteffort/pod1": files}, detect_layout((), "talos"))
    assert candidate == Candidate(PATH, OOMClass.BESTEFFORT, 1, 2, 3, 4)


@pytest.mark.parametrize(
    ("ranking", "sizes", "expected"),
    [
        ("double(memory_current.value())", {"memory_current": 7}, (7.0, None, "eligible")),
        ("double(memory_peak.value())", {"memory_peak": 7}, (7.0, None, "eligible")),
        (
            "double(memory_swap_current.value())",
            {"memory_swap_current": 7},
            (7.0, None, "eligible"),
        ),
        (f'path == "{PATH}" ? 1.0 : 0.0', {}, (1.0, None, "eligible")),
        ("class == Burstable ? 1.0 : -1.0", {}, (-1.0, None, "score-not-positive")),
        # The reason mentions a limit only if the pod has one and the ranking uses it.
        ("memory_max.hasValue() ? 0.0 : 1.0", {"memory_max": 7}, (0.0, None, "limited")),
        ("memory_max.hasValue() ? 1.0 : 0.0", {}, (0.0, None, "score-not-positive")),
        ("0.0", {"memory_max": 7}, (0.0, None, "score-not-positive")),
        ("1.0", {"preference": NEVER}, (1.0, None, "never")),
        (
            "double(memory_current.value())",
            {"preference": NEVER},
            (None, "optional.none() dereference", "error"),
        ),
    ],
)
def test_candidate_gets_the_expected_score_and_eligibility(
    ranking: str, sizes: dict[str, Any], expected: object
) -> None:
    candidate = Candidate(PATH, OOMClass.BESTEFFORT, **sizes)
    scored = score_candidate(candidate, parse_config(ranking=ranking, swap=True))
    assert (scored.score, scored.error, scored.eligibility) == expected


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (("b", LOW, None), ("a", HIGH, 9)),
        (("b", LOW, 2), ("a", LOW, 1)),
        (("b", LOW, 1), ("a", LOW, None)),
        (("a", LOW, None), ("b", LOW, None)),
    ],
)
def test_ties_break_by_class_then_usage_then_path(
    first: tuple[str, OOMClass, int | None], second: tuple[str, OOMClass, int | None]
) -> None:
    candidates = [Candidate(*each) for each in (second, first)]
    selection = select_victim(candidates, parse_config(ranking="1.0", strict=False))
    assert victim(selection) == first[0]
    assert [item.path for item in selection.tied] == [second[0]]


def select_from(*rows: tuple[str, OOMClass, int, Preference], strict: bool = True) -> Selection:
    """Select a victim from tuples of path, class, score and preference."""
    config = parse_config(ranking="double(memory_current.orValue(0u))", strict=strict)
    candidates = [
        Candidate(path, oom_class, size, preference=preference)
        for path, oom_class, size, preference in rows
    ]
    return select_victim(candidates, config)


def victim(selection: Selection) -> str | None:
    """Return the victim's path."""
    return None if selection.victim is None else selection.victim.candidate.path


def test_preference_outranks_class_and_score() -> None:
    selection = select_from(
        ("plain", LOW, 9, DEFAULT),
        ("larger", HIGH, 5, PREFER),
        ("smaller", HIGH, 4, PREFER),
        ("spared", LOW, 99, NEVER),
        ("avoided", LOW, 50, AVOID),
    )
    assert victim(selection) == "larger"
    assert [item.eligibility for item in selection.scored] == [
        Eligibility.OTHER_PREFERENCE,
        Eligibility.ELIGIBLE,
        Eligibility.ELIGIBLE,
        Eligibility.NEVER,
        Eligibility.OTHER_PREFERENCE,
    ]
    assert [item.eligible for item in selection.scored] == [True, True, True, False, True]


def test_class_order_applies_within_a_preference() -> None:
    group = (("high", HIGH, 9, PREFER), ("low", LOW, 1, PREFER), ("plain", LOW, 5, DEFAULT))
    assert victim(select_from(*group)) == "low"
    assert select_from(*group).scored[0].eligibility is Eligibility.OTHER_CLASS
    assert victim(select_from(*group, strict=False)) == "high"


@pytest.mark.parametrize("strict", [True, False])
def test_preference_without_eligible_candidates_is_skipped(strict: bool) -> None:
    group = (("small", LOW, 0, PREFER), ("none", LOW, 0, DEFAULT), ("last", HIGH, 1, AVOID))
    assert victim(select_from(*group, strict=strict)) == "last"


def test_protected_candidate_is_not_selected_as_a_last_resort() -> None:
    assert victim(select_from(("a", LOW, 9, NEVER), ("b", LOW, 0, AVOID))) is None


def test_candidates_with_different_preferences_do_not_tie() -> None:
    selection = select_from(("a", LOW, 5, DEFAULT), ("b", LOW, 5, AVOID), ("c", LOW, 5, DEFAULT))
    assert victim(selection) == "a"
    assert [item.candidate.path for item in selection.tied] == ["c"]


LARGE, SMALL = (f"kubepods/besteffort/pod{uid}" for uid in (A, B))


def guarded_victim(large: dict[str, str], guards: Guards, **options: Any) -> str | None:
    """Select between a large pod with the given files and a small pod."""
    files = {"memory.max": "max\n", "cgroup.events": "populated 1\nfrozen 0\n"}
    tree = {
        "kubepods": {},
        "kubepods/besteffort": {},
        LARGE: {**files, "memory.current": "9", **large},
        SMALL: {**files, "memory.current": "5"},
    }
    path = victim(select_victim_in_tree(parse_config(), tree, guards=guards, **options))
    return None if path is None else path.removeprefix(f"{MOUNT}/")


@pytest.mark.parametrize(
    ("guard", "file", "text"),
    [
        ("skip_unpopulated", "cgroup.events", "populated 0\nfrozen 0\n"),
        ("skip_unknown_limit", "memory.max", ""),
        ("skip_unknown_limit", "memory.max", "-1\n"),
    ],
)
def test_guard_skips_only_the_cgroups_it_targets(guard: str, file: str, text: str) -> None:
    every = {
        "skip_unpopulated": Guards(skip_unpopulated=True),
        "skip_unknown_limit": Guards(skip_unknown_limit=True),
    }
    for name, guards in every.items():
        assert guarded_victim({}, guards) == LARGE
        assert guarded_victim({file: text}, guards) == (SMALL if name == guard else LARGE)
    assert guarded_victim({file: text}, Guards()) == LARGE


@pytest.mark.parametrize(
    "guards",
    [
        Guards(preferences={A: AVOID}),
        Guards(preferences={B: PREFER}),
        Guards(protected=(A,)),
        Guards(own=frozenset({f"kubepods/besteffort/pod{A}"})),
    ],
)
def test_protecting_the_large_pod_selects_the_small_one(guards: Guards) -> None:
    assert guarded_victim({}, guards) == SMALL


def test_extended_attributes_are_looked_up_by_relative_path() -> None:
    marks = {LARGE: ["user.oomd_avoid"]}
    selected = guarded_victim({}, Guards(), attributes=lambda path: marks.get(path, []))
    assert selected == SMALL


@pytest.mark.parametrize(
    ("guards", "expected"),
    [
        (Guards(), "x"),
        (Guards(skip_unpopulated=True), "x"),
        (Guards(skip_unknown_limit=True), None),
    ],
)
def test_pod_without_files_has_an_unknown_limit(guards: Guards, expected: str | None) -> None:
    tree = {"kubepods/besteffort/x/container": {"memory.current": "1"}}
    config = parse_config(ranking="1.0")
    path = victim(select_victim_in_tree(config, tree, guards=guards))
    assert path == (expected and f"{MOUNT}/kubepods/besteffort/{expected}")


LARGE_SLICE = f"kubepods.slice/kubepods-pod{A.replace('-', '_')}.slice"
SMALL_SLICE = "kubepods.slice/kubepods-besteffort.slice/x"
TREE = {
    LARGE_SLICE: {"memory.current": "9\n"},
    SMALL_SLICE: {"memory.current": "5\n"},
    "system.slice/containerd.service": {},
    "system.slice/sshd.service": {},
}


def test_tree_selection_follows_the_class_order_setting() -> None:
    for strict, expected in ((True, SMALL_SLICE), (False, LARGE_SLICE)):
        config = parse_config(ranking="double(memory_current.value())", strict=strict)
        selection = select_victim_in_tree(config, TREE)
        assert victim(selection) == f"{MOUNT}/{expected}"
        assert (selection.layout, selection.report.status()) == ("systemd", "OK")


def test_unknown_usage_warns_only_if_no_candidate_has_a_value() -> None:
    tree: dict[str, dict[str, str]] = {path: {} for path in TREE}
    (note,) = select_victim_in_tree(parse_config(), tree).report.unchecked
    assert note.message.startswith("no cgroup has a memory.current")
    tree[LARGE_SLICE] = {"memory.current": "9\n"}
    assert select_victim_in_tree(parse_config(), tree).report == Report()


@pytest.mark.parametrize(
    ("uids", "named"),
    [
        ([A], None),
        ([A, B], f"{B}, so"),
        ([STATIC, B, "y", "z"], f"{STATIC}, {B}, y and 1 more, so"),
        ([STATIC, B, "y"], f"{STATIC}, {B}, y, so"),
    ],
)
def test_protected_uid_without_a_pod_warns(uids: list[str], named: str | None) -> None:
    selection = select_victim_in_tree(parse_config(), TREE, guards=Guards(protected=(*uids,)))
    assert [f"UID {named}" in warning.message for warning in selection.report.notes] == (
        [True] if named else []
    )
    assert all(
        "kubernetes.io/config.hash" in warning.message for warning in selection.report.notes
    )


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ((None, {}), "config is of type NoneType; expected OOMConfig"),
        ((parse_config(), []), "tree is of type list; expected Mapping"),
    ],
)
def test_wrong_argument_type_names_the_argument(arguments: Any, message: str) -> None:
    with pytest.raises(TypeError, match=f"^{message}$"):
        select_victim_in_tree(*arguments)


def test_large_unclassified_cgroup_warns() -> None:
    """Docker-in-Docker containers can escape to the root cgroup."""
    tree = {
        "init": {"memory.current": "9" * 9},
        "kubepods/besteffort/pod1": {"memory.current": str(5 << 20)},
        "podruntime/kubelet": {"memory.current": str(1 << 20)},
        "docker": {"memory.current": str(7 << 20)},
    }
    (warning,) = select_victim_in_tree(parse_config(), tree).report.notes
    assert (
        warning.message == "cgroup docker uses 7Mi but belongs to no class, so it is never killed"
    )
    tree["docker"] = {"memory.current": str(4 << 20)}
    assert select_victim_in_tree(parse_config(), tree).report == Report()


@pytest.mark.parametrize("spelling", ["BestEffort", "Besteffort"])
def test_select_victim_takes_plain_data(spelling: Any) -> None:
    candidates = [
        Candidate("a", "Burstable", memory_current=900),
        Candidate("b", spelling, memory_current=1),
    ]
    config = {"apiVersion": "v1alpha1", "kind": "OOMConfig", "strictCgroupClassOrdering": False}
    assert victim(select_victim(candidates)) == "b"
    assert victim(select_victim(candidates, config=config)) == "a"


@pytest.mark.parametrize(
    ("arguments", "error", "message"),
    [
        (("a", "Premium"), InputError, "unknown class 'Premium'"),
        (("a", "Burstable", "1Gi"), TypeError, "memory_current is of type str"),
        (("a", "Burstable", True), TypeError, "memory_current is of type bool"),
        (("a", "Burstable", 1, -1), InputError, "memory_peak must be between 0"),
    ],
)
def test_candidate_rejects_wrong_type_or_range(
    arguments: Any, error: type[Exception], message: str
) -> None:
    with pytest.raises(error, match=message):
        Candidate(*arguments)
