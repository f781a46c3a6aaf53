"""Tests for the combinations of folders that one cluster can get."""

import random
from itertools import product

import pytest

from memqos.manifests.combinations import combinations
from memqos.manifests.definitions import Environments


def environments_of(paths_by_file: dict[str, str]) -> Environments:
    environments = Environments()
    for file, path in paths_by_file.items():
        environments.add(path, file)
    return environments


def test_folders_of_the_same_name_are_combined() -> None:
    files = {
        f"{app}/{stage}/a.yaml": app
        for app, stages in (("web", ("test", "prod")), ("api", ("prod", "test")))
        for stage in stages
    }

    assert combinations(environments_of(files), "quota.yaml", files) == [
        ["web/test/a.yaml", "api/test/a.yaml"],
        ["web/prod/a.yaml", "api/prod/a.yaml"],
    ]


def test_number_of_combinations_does_not_grow_with_the_applications() -> None:
    files = {f"{app}/{app}-{stage}/a.yaml": str(app) for app in range(50) for stage in "abc"}

    assert len(combinations(environments_of(files), "quota.yaml", files)) == 3


@pytest.mark.parametrize("seed", range(40))
def test_combinations_cover_each_possible_file_and_have_no_rivals(seed: int) -> None:
    choice = random.Random(seed)
    folders = ("/".join(choice.choices("abc", k=choice.randint(1, 3))) for _ in range(12))
    files = {f"{folder}/a.yaml": choice.choice("uvwxyz") for folder in folders}
    environments, given = environments_of(files), choice.choice(list(files))

    results = combinations(environments, given, files)

    possible = {file for file in files if not environments.are_different(given, file)}
    assert set().union(*results) == possible
    for chosen in results:
        assert not any(environments.are_different(*pair) for pair in product(chosen, chosen))
        for left_out in possible.difference(chosen):
            assert any(environments.are_different(left_out, file) for file in chosen)
