"""Globs select files as github.com/gobwas/glob matches them without a separator."""

import pytest

from memqos.repository.kustomizations.listing import FolderListing


@pytest.mark.parametrize(
    ("glob", "path", "expected"),
    [
        ("a.yaml", "b/a.yaml", False),
        ("*.yaml", "b/a.yaml", True),
        ("**/a.yaml", "a.yaml", False),
        ("?.yaml", "ab.yaml", False),
        ("a.yaml", "a-yaml.yaml", False),
        ("{a,b{1,2}}.yaml", "b2.yaml", True),
        ("{a.yaml, b.yaml}", "b.yaml", False),
        ("a,b.yaml", "a,b.yaml", True),
        ("[a-c].yaml", "b.yaml", True),
        ("[!a-c].yaml", "b.yaml", False),
        (r"\*.yaml", "a.yaml", False),
        ("a b-é.yaml", "a b-é.yaml", True),
        ("[z-a].yaml", "b.yaml", False),
        ("*", "a.txt", False),
        ("*a" * 100 + "b", "a" * 200 + ".yaml", False),
    ],
)
def test_glob_selects_a_file(glob, path, expected):
    assert FolderListing(include=glob).selects(path) is expected
