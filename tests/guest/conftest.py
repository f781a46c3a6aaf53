"""Fixtures for tests that boot a QEMU guest."""

from pathlib import Path

import pytest

from tests.support.guest import Guest, prepare_guest


HERE = Path(__file__).parent


@pytest.hookimpl(tryfirst=True)  # before -m deselects
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark the tests in this directory and run them last."""
    slow = [item for item in items if item.path.is_relative_to(HERE)]
    for item in slow:
        item.add_marker(pytest.mark.guest)
    items[:] = [item for item in items if item not in slow] + slow


@pytest.fixture(scope="session")
def guest() -> Guest:
    """Return the machine, built on first use."""
    return prepare_guest()
