"""Find the folders of tests that nothing deploys, whose manifests can be wrong on purpose.

memqos still checks them, because a pipeline that it cannot see may deploy one. If a file there
fails, the report also says how to exclude the folder.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from memqos.repository.files.environments import seems_to_be_environment
from memqos.repository.files.paths import is_below, is_inside, parents_of
from memqos.repository.state import Rendering


# Matches the end of "tests", "pkg/unittests", "__tests__", "policy-tests", "test_data" and "e2e".
_TESTS = re.compile(r"(?:^|[/_.-]|unit)(?:tests?|e2e)(?:[_.-][^/]*)?$", re.IGNORECASE)


def undeployed_test_folders(state: Rendering) -> set[str]:
    """Return the real paths of those that are below a searched directory."""
    inventory, paths = state.inventory, state.inventory.paths
    searched = set(inventory.directories)
    parents = {parent for file in inventory.files for parent in parents_of(paths.real(file))}
    folders = set()
    for folder in parents:
        name = paths.relative(folder, inventory.options.start)
        is_for_tests = _TESTS.search(name) and not seems_to_be_environment(name)
        if is_for_tests and is_below(folder, searched):
            folders.add(folder)
    if not folders:
        return folders
    for user, file in _uses(state):
        for folder in folders.intersection(parents_of(paths.real(file))):
            if not is_inside(paths.real(user), folder):
                folders.remove(folder)
    return folders


def _uses(state: Rendering) -> Iterator[tuple[str, str]]:
    """Yield the file of each deployer, kustomization or chart with each file that it takes."""
    for deployment in state.deployments:
        files = deployment.source.inputs.files.values() if deployment.source else ()
        yield from ((deployment.deployer.file, file) for file in files)
    for target in (outcome.target for outcome in state.outcomes):
        yield from ((target.identity.file, file) for file in target.source_files)
    for request in state.requests:
        yield from ((request.declaration.file, file) for file in request.values_files)
