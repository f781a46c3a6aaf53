"""Run jobs that wait for Helm or Kustomize in parallel, and take their results in order."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Callable, Collection, Generator
from itertools import islice
from threading import Event

from memqos.adapters.repository.tools import POLL_SECONDS


_MAX_PARALLEL_TOOLS = 8
# The tools can be faster than the caller, and each waiting result can be megabytes of output.
_WAITING_JOBS_PER_TOOL = 4


def in_parallel[Item, Result](
    job: Callable[[Item, Event], Result], items: Collection[Item], tools: int | None = None
) -> Generator[tuple[Item, Callable[[], Result]]]:
    """Yield each item with a function that returns the result of its job, or raises its error.

    Closing the generator sets the event that the jobs get, and waits until they have stopped. By
    default, as many `tools` run at once as this process has cores.
    """
    if not items:
        return
    from concurrent.futures import ThreadPoolExecutor, wait  # noqa: PLC0415 - slow to import

    tools = tools or min(os.process_cpu_count() or 1, _MAX_PARALLEL_TOOLS)
    stop = Event()
    pool = ThreadPoolExecutor(tools)
    submitted = ((item, pool.submit(job, item, stop)) for item in items)
    try:
        waiting = deque(islice(submitted, tools * _WAITING_JOBS_PER_TOOL))
        while waiting:
            item, future = waiting.popleft()
            waiting += islice(submitted, 1)
            # Wait in short steps, because Python handles a signal that arrives just before a wait
            # only after that wait.
            while not future.done():
                wait([future], POLL_SECONDS)
            yield item, future.result
    finally:
        stop.set()
        pool.shutdown(cancel_futures=True)
