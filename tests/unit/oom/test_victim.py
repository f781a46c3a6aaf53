"""Who is scored and chosen, who goes first whatever the score, and who is spared."""

from __future__ import annotations

from typing import Any, ClassVar

import pytest

from memqos.cgroup import MOUNT
from memqos.errors import InputError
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
PREFER, PLAIN, AVOID, NEVER = Preference
LOW, HIGH = OOMClass.BESTEFFORT, OOMClass.GUARANTEED


class TestParse:
    """UID and word, a line each."""

    def test_lines(self) -> None:
        """Comments and blank lines; the stricter of two words for one pod."""
        text = (
            f"# pods\n\n{A} avoid\n\t{B}   never # the database\n{STATIC} prefer\n{A} prefer\r\n"
        )
        assert parse_preferences(text) == {A: AVOID, B: NEVER, STATIC: PREFER}
        assert parse_preferences("") == {}

    @pytest.mark.parametrize("end", ["\u2028", "\x85", "\x0c"])
    def test_line_ends(self, end: str) -> None:
        """Only LF and CRLF end a line, and so a comment; lines are counted by them."""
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
    def test_malformed(self, line: str) -> None:
        """The line is named: a pod that was to be spared must not be killed for a slip."""
        expected = r"expected a pod UID followed by one of: prefer, avoid, never$"
        with pytest.raises(InputError, match=expected) as caught:
            parse_preferences(f"{B} never\n# next\n{line}\n")
        assert caught.value.line == 3


class TestPreferenceOf:
    """What a file says and what a cgroup says of itself."""

    @pytest.mark.parametrize(
        "path",
        [
            f"kubepods/pod{A}",
            f"kubepods.slice/kubepods-pod{A.replace('-', '_')}.slice",
        ],
    )
    def test_uid(self, path: str) -> None:
        """As both cgroup drivers write it."""
        assert preference_of(path, {A: AVOID}) is AVOID
        assert preference_of(path, {B: AVOID}) is PLAIN

    @pytest.mark.parametrize("before", ["", "pod", "kubepods-burstable-pod", "abcdef0123456789"])
    @pytest.mark.parametrize("uid", [A, STATIC])
    def test_what_comes_before(self, before: str, uid: str) -> None:
        """It may look like a UID's beginning, as the d of pod does."""
        assert preference_of(f"x/{before}{uid}", {B: NEVER, uid: AVOID}) is AVOID
        assert preference_of(f"x/{before}{uid[:-1]}", {uid: AVOID}) is PLAIN

    def test_protected(self) -> None:
        """A part is enough, in either spelling of the name."""
        for name in (A, A.replace("-", "_")):
            assert preference_of(f"x/pod{name}", {A: PREFER}, (), [A[:13]]) is NEVER
        assert preference_of(f"kubepods/x{A}/pod", {}, (), [A[:13]]) is PLAIN

    @pytest.mark.parametrize(
        ("attributes", "expected"),
        [
            ([], PLAIN),
            (["trusted.oomd_prefer"], PREFER),
            (["trusted.oomd_avoid"], AVOID),
            (["user.oomd_avoid"], AVOID),
            (["user.oomd_omit"], NEVER),
            (["trusted.oomd_prefer", "user.oomd_avoid"], AVOID),
            ([*ATTRIBUTES], NEVER),
        ],
    )
    def test_attributes(self, attributes: list[str], expected: Preference) -> None:
        """The names of systemd and of oomd; never wins over avoid, and avoid over prefer."""
        assert preference_of("system/x", {}, attributes) is expected
        assert preference_of(f"kubepods/pod{A}", {A: NEVER}, attributes) is NEVER


PATH = f"{MOUNT}/kubepods/besteffort/pod1"


def test_each_figure_has_its_file() -> None:
    """What kubelet's cgroup of a pod says is told apart."""
    names = ("current", "peak", "max", "swap.current")
    files = {f"memory.{name}": f"{size}\n" for size, name in enumerate(names, start=1)}
    (found,) = find_candidates({"kubepods/besteffort/pod1": files}, detect_layout((), "talos"))
    assert found == Candidate(PATH, OOMClass.BESTEFFORT, 1, 2, 3, 4)


@pytest.mark.parametrize(
    ("ranking", "figures", "expected"),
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
        # A limit is the reason only where there is one and the ranking looks at it.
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
def test_score(ranking: str, figures: dict[str, Any], expected: object) -> None:
    """A ranking sees all of a candidate; who cannot be chosen has the reason."""
    candidate = Candidate(PATH, OOMClass.BESTEFFORT, **figures)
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
def test_ties(
    first: tuple[str, OOMClass, int | None], second: tuple[str, OOMClass, int | None]
) -> None:
    """They go by class, then the larger memory.current, then the path."""
    found = [Candidate(*each) for each in (second, first)]
    selection = select_victim(found, parse_config(ranking="1.0", strict=False))
    assert victim(selection) == first[0]
    assert [item.path for item in selection.tied] == [second[0]]


def chosen(*candidates: tuple[str, OOMClass, int, Preference], strict: bool = True) -> Selection:
    """Choose among (path, class, score, preference)."""
    config = parse_config(ranking="double(memory_current.orValue(0u))", strict=strict)
    found = [
        Candidate(path, oom_class, size, preference=preference)
        for path, oom_class, size, preference in candidates
    ]
    return select_victim(found, config)


def victim(selection: Selection) -> str | None:
    """Return the victim's path."""
    return None if selection.victim is None else selection.victim.candidate.path


class TestSelection:
    """The ranking decides within the first group that has an eligible candidate."""

    def test_a_preferred_one_goes_before_a_less_important_class(self) -> None:
        """Class and score count within the group only."""
        selection = chosen(
            ("plain", LOW, 9, PLAIN),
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

    def test_class_order_within_a_group(self) -> None:
        """The least important class of the group goes first, unless the order is off."""
        group = (("high", HIGH, 9, PREFER), ("low", LOW, 1, PREFER), ("plain", LOW, 5, PLAIN))
        assert victim(chosen(*group)) == "low"
        assert chosen(*group).scored[0].eligibility is Eligibility.OTHER_CLASS
        assert victim(chosen(*group, strict=False)) == "high"

    @pytest.mark.parametrize("strict", [True, False])
    def test_groups_without_an_eligible_one_are_passed_over(self, strict: bool) -> None:
        """A preferred one that scores 0 helps nobody; an avoided one goes when it must."""
        group = (("small", LOW, 0, PREFER), ("none", LOW, 0, PLAIN), ("last", HIGH, 1, AVOID))
        assert victim(chosen(*group, strict=strict)) == "last"

    def test_never(self) -> None:
        """Even when there is nobody else."""
        assert victim(chosen(("a", LOW, 9, NEVER), ("b", LOW, 0, AVOID))) is None

    def test_ties_are_within_the_group(self) -> None:
        """Others with the same score that would not have been chosen do not tie."""
        selection = chosen(("a", LOW, 5, PLAIN), ("b", LOW, 5, AVOID), ("c", LOW, 5, PLAIN))
        assert victim(selection) == "a"
        assert [item.candidate.path for item in selection.tied] == ["c"]


class TestGuards:
    """Who is passed over, and who is never chosen."""

    LARGE, SMALL = (f"kubepods/besteffort/pod{uid}" for uid in (A, B))

    def victim(self, large: dict[str, str], guards: Guards, **more: Any) -> str | None:
        """Return who is chosen of a large pod with these files and a small one."""
        files = {"memory.max": "max\n", "cgroup.events": "populated 1\nfrozen 0\n"}
        tree = {
            "kubepods": {},
            "kubepods/besteffort": {},
            self.LARGE: {**files, "memory.current": "9", **large},
            self.SMALL: {**files, "memory.current": "5"},
        }
        found = victim(select_victim_in_tree(parse_config(), tree, guards=guards, **more))
        return None if found is None else found.removeprefix(f"{MOUNT}/")

    @pytest.mark.parametrize(
        ("guard", "file", "text"),
        [
            ("skip_unpopulated", "cgroup.events", "populated 0\nfrozen 0\n"),
            ("skip_unknown_limit", "memory.max", ""),
            ("skip_unknown_limit", "memory.max", "-1\n"),
        ],
    )
    def test_passed_over(self, guard: str, file: str, text: str) -> None:
        """By its own guard alone, and only for what the guard is about."""
        every = {
            "skip_unpopulated": Guards(skip_unpopulated=True),
            "skip_unknown_limit": Guards(skip_unknown_limit=True),
        }
        for name, guards in every.items():
            assert self.victim({}, guards) == self.LARGE
            assert self.victim({file: text}, guards) == (
                self.SMALL if name == guard else self.LARGE
            )
        assert self.victim({file: text}, Guards()) == self.LARGE

    @pytest.mark.parametrize(
        "guards",
        [
            Guards(preferences={A: AVOID}),
            Guards(preferences={B: PREFER}),
            Guards(protected=(A,)),
            Guards(own=frozenset({f"kubepods/besteffort/pod{A}"})),
        ],
    )
    def test_preferred(self, guards: Guards) -> None:
        """The small pod goes, for whatever spares the large one."""
        assert self.victim({}, guards) == self.SMALL

    def test_attributes(self) -> None:
        """They are asked for by the path below the mount."""
        marks = {self.LARGE: ["user.oomd_avoid"]}
        chosen = self.victim({}, Guards(), attributes=lambda path: marks.get(path, []))
        assert chosen == self.SMALL

    @pytest.mark.parametrize(
        ("guards", "expected"),
        [
            (Guards(), "x"),
            (Guards(skip_unpopulated=True), "x"),
            (Guards(skip_unknown_limit=True), None),
        ],
    )
    def test_no_files(self, guards: Guards, expected: str | None) -> None:
        """A pod of which only a container was read has no limit that is known."""
        tree = {"kubepods/besteffort/x/container": {"memory.current": "1"}}
        config = parse_config(ranking="1.0")
        found = victim(select_victim_in_tree(config, tree, guards=guards))
        assert found == (expected and f"{MOUNT}/kubepods/besteffort/{expected}")


class TestSelectVictim:
    """The answer for a node, with what it seems not to have."""

    LARGE = f"kubepods.slice/kubepods-pod{A.replace('-', '_')}.slice"
    SMALL = "kubepods.slice/kubepods-besteffort.slice/x"
    TREE: ClassVar = {
        LARGE: {"memory.current": "9\n"},
        SMALL: {"memory.current": "5\n"},
        "system.slice/containerd.service": {},
        "system.slice/sshd.service": {},
    }

    def test_order(self) -> None:
        """The configuration decides whether the less important class goes first."""
        for strict, expected in ((True, self.SMALL), (False, self.LARGE)):
            config = parse_config(ranking="double(memory_current.value())", strict=strict)
            selection = select_victim_in_tree(config, self.TREE)
            assert victim(selection) == f"{MOUNT}/{expected}"
            assert (selection.layout, selection.warnings) == ("systemd", ())

    def test_unknown_use(self) -> None:
        """It is said when no candidate has a figure, not when one has."""
        tree: dict[str, dict[str, str]] = {path: {} for path in self.TREE}
        (gap,) = select_victim_in_tree(parse_config(), tree).warnings
        assert gap.startswith("no cgroup has a memory.current")
        tree[self.LARGE] = {"memory.current": "9\n"}
        assert select_victim_in_tree(parse_config(), tree).warnings == ()

    @pytest.mark.parametrize(
        ("uids", "named"),
        [
            ([A], None),
            ([A, B], f"{B}, so"),
            ([STATIC, B, "y", "z"], f"{STATIC}, {B}, y and 1 more, so"),
            ([STATIC, B, "y"], f"{STATIC}, {B}, y, so"),
        ],
    )
    def test_nobody_is_spared(self, uids: list[str], named: str | None) -> None:
        """A pod that was made anew has another UID: its protection is void, and that is said."""
        selection = select_victim_in_tree(
            parse_config(), self.TREE, guards=Guards(protected=(*uids,))
        )
        assert [f"UID {named}" in gap for gap in selection.warnings] == ([True] if named else [])
        assert all(gap.endswith("kubernetes.io/config.hash") for gap in selection.warnings)

    @pytest.mark.parametrize(
        ("arguments", "message"),
        [
            ((None, {}), "config is of type NoneType; expected OOMConfig"),
            ((parse_config(), []), "tree is of type list; expected Mapping"),
        ],
    )
    def test_wrong_types(self, arguments: Any, message: str) -> None:
        """The argument is named."""
        with pytest.raises(TypeError, match=f"^{message}$"):
            select_victim_in_tree(*arguments)


def test_what_no_class_covers() -> None:
    """Containers of a Docker in a pod can escape to the root, and others die for them."""
    tree = {
        "init": {"memory.current": "9" * 9},
        "kubepods/besteffort/pod1": {"memory.current": str(5 << 20)},
        "podruntime/kubelet": {"memory.current": str(1 << 20)},
        "docker": {"memory.current": str(7 << 20)},
    }
    (gap,) = select_victim_in_tree(parse_config(), tree).warnings
    assert gap == "cgroup docker uses 7Mi but belongs to no class, so it is never killed"
    tree["docker"] = {"memory.current": str(4 << 20)}
    assert select_victim_in_tree(parse_config(), tree).warnings == ()


@pytest.mark.parametrize("spelling", ["BestEffort", "Besteffort"])
def test_select_victim_takes_plain_data(spelling: str) -> None:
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
