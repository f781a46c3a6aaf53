"""Make each change to the public interface visible in review."""

from hack.list_interface import ROOT, listing


def test_interface_matches_the_committed_listing() -> None:
    committed = set((ROOT / "tests/data/interface.txt").read_text("utf-8").splitlines())

    current = set(listing().splitlines())

    assert current == committed, "If the change is intended, run `make interface`."
