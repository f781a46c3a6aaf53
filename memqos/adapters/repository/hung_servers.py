"""Give up on a server that has stopped answering, so that it costs one time limit in total.

One large chart can also exceed the limit. A server therefore *hangs* only if no other request to
it has succeeded in the meantime.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from threading import Event

from memqos.errors import InputError
from memqos.repository.downloads.addresses import Server
from memqos.repository.downloads.results import DownloadError, DownloadProblem


class HungServers:
    """Watches the requests of several threads."""

    def __init__(self) -> None:
        self._successes: Counter[str] = Counter()  # by host and port
        self._hangs: dict[str, Event] = {}

    @contextmanager
    def watch(self, server: Server, stop: Event) -> Iterator[Event]:
        """Surround one request. It must end if the yielded event is set, which `stop` also does.

        Raises:
            DownloadError: The server hangs, as this request or another one has shown.
        """
        hangs = self._hangs.setdefault(server.authority, Event())
        if hangs.is_set():
            raise _given_up()
        earlier_successes = self._successes[server.authority]
        try:
            yield _AnyEvent(stop, hangs)
        except DownloadError as error:
            has_answered = self._successes[server.authority] > earlier_successes
            if error.problem is DownloadProblem.TIMEOUT and not has_answered:
                hangs.set()
            raise
        except InputError:  # This is how a stopped tool ends.
            if hangs.is_set():
                raise _given_up() from None
            raise
        self._successes[server.authority] += 1


class _AnyEvent(Event):
    """An event for polling, which counts as set if one of several others is."""

    def __init__(self, *events: Event) -> None:
        super().__init__()
        self._events = events

    def is_set(self) -> bool:
        return any(event.is_set() for event in self._events)


def _given_up() -> DownloadError:
    return DownloadError(
        DownloadProblem.TIMEOUT, "the server did not respond for another chart; try again"
    )
