"""Tests for the number of tools that run at once."""

import os
from concurrent import futures

import pytest

from memqos.adapters.repository.tool_pool import in_parallel


@pytest.mark.parametrize(("cores", "expected"), [(3, 3), (64, 8), (None, 1)])
def test_tools_get_only_the_cores_that_the_process_may_use(cores, expected, monkeypatch):
    sizes, pool = [], futures.ThreadPoolExecutor
    monkeypatch.setattr(os, "cpu_count", lambda: 96)
    monkeypatch.setattr(os, "process_cpu_count", lambda: cores)
    monkeypatch.setattr(futures, "ThreadPoolExecutor", lambda size: sizes.append(size) or pool(1))

    results = [result() for _, result in in_parallel(lambda item, _stop: -item, [1, 2])]

    assert (results, sizes) == ([-1, -2], [expected])
