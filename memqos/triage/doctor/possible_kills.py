"""Find what keeps ``doctor`` from ruling out a recent kill on a node, and what would settle it.

That is a kill without a usable time, or a recent sign of a kill that nothing explains.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from memqos.base.distributions import TALOS
from memqos.formats.timestamps import parse_log_time
from memqos.placement.logs import kernel_log_command
from memqos.placement.site import Site
from memqos.reporting.findings import Note
from memqos.triage.doctor.kill_times import ReadTime
from memqos.triage.postmortem.coverage import covers, with_boot_time
from memqos.triage.postmortem.exits import unchecked_exits, unread_kills_note
from memqos.triage.postmortem.explanations import KillExplanation
from memqos.triage.postmortem.parsing.log_period import UPTIME
from memqos.triage.postmortem.parsing.parser import ParsedLog


class NodeLog(NamedTuple):
    """A node's kernel log together with its Pods and Events, and the node itself."""

    log: ParsedLog
    site: Site

    def unexplained_signs(self, read_time: ReadTime) -> Iterator[Note]:
        """Yield the notes about the exits and the unread Events that can be from a recent kill."""
        # On other nodes, the cgroups count every kill. They do not count those of Talos' handler.
        if self.site.distribution == TALOS:
            exits = filter(read_time.may_be_recent, self.log.exits)
            yield from unchecked_exits(exits, self._dated_log(read_time), self.site)
        # An Event that names no node can be from anywhere in the cluster.
        unread = [it for it in self.log.unread_kills if it.node and read_time.may_be_recent(it)]
        if unread:
            yield unread_kills_note(unread, self._dated_log(read_time))

    def step_to_date(self, kill: KillExplanation, read_time: ReadTime) -> str | None:
        """Say how to find out whether a kill is recent, or return None if that is known."""
        event = kill.event
        # The status of a pod that was evicted for its storage never has a time.
        if not read_time.lacks_age_of(kill) or (event.eviction and not event.when):
            return None
        is_from_unknown_boot = read_time.since_boot is None and UPTIME.fullmatch(event.when)
        is_after_snapshot = parse_log_time(event.when) is not None and not is_from_unknown_boot
        if read_time.since_epoch is None or is_after_snapshot:
            return "take a new snapshot of the node, and save its kernel log at the same time"
        is_logged = not (event.termination or event.node_event_reason or event.source)
        if not is_logged and self._covers_recent_time(read_time):
            return None  # The log would have the kill if it were recent.
        if event.eviction:
            return "pass the output of 'journalctl -o short-iso' as the kernel log"
        return f"pass the output of '{kernel_log_command(self.site)}' as the kernel log"

    def _covers_recent_time(self, read_time: ReadTime) -> bool:
        return covers(self._dated_log(read_time), self.site.node, read_time.recent_since())

    def _dated_log(self, read_time: ReadTime) -> ParsedLog:
        if read_time.since_epoch is None or read_time.since_boot is None:
            return self.log
        return with_boot_time(self.log, read_time.since_epoch - read_time.since_boot)
