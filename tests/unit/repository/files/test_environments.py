"""Tell the folder of an environment from a base."""

import pytest

from memqos.repository.files.environments import seems_to_be_environment


@pytest.mark.parametrize("path", ["prod", "apps/web/staging-eu", "eu-prod", "web/overlays/eu"])
def test_environment_is_recognized(path: str) -> None:
    assert seems_to_be_environment(path)


@pytest.mark.parametrize(
    "path", ["base", "overlays/base", "clusters/prod/flux-system", "apps/products", "device"]
)
def test_base_is_no_environment(path: str) -> None:
    assert not seems_to_be_environment(path)
