"""Test OOM configurations against a file with a recording or an action log."""

from __future__ import annotations

import os
import shlex
from collections.abc import Callable, Iterable, Iterator, Sequence

from memqos.adapters.oom.reader import RecordingLimits, read_history
from memqos.adapters.oom.recorder import rotated_path
from memqos.base.wording import quote_command
from memqos.errors import InputError
from memqos.oom.config import OOMConfig
from memqos.oom.recording import ReplayedSample
from memqos.oom.replay_results import (
    ActionsResult,
    RecordingResult,
    collect_replay,
    replay_actions,
)
from memqos.oom.samples import Sample
from memqos.reporting.findings import Note


def replay_file(
    name: str,
    configs: Sequence[OOMConfig],
    run: Callable[[OOMConfig, Iterator[Sample]], Iterable[ReplayedSample]],
    *,
    limits: RecordingLimits,
    name_victim: Callable[[str], str] = str,
    keep_all: bool = False,
    metrics: bool = False,
    is_assumed: bool = False,
) -> RecordingResult | ActionsResult:
    """Replay a recording with each configuration, or evaluate their triggers on an action log.

    A recording is not kept in memory, so it is read once for each configuration.

    Args:
        name: The file, or ``-`` for standard input.
        configs: The current configuration, and optionally a proposed one.
        run: `memqos.oom.recording.replay`, with its options.
        limits: The size limits for a recording.
        name_victim: See `collect_replay`.
        keep_all: See `collect_replay`.
        metrics: See `collect_replay`.
        is_assumed: See `replay_actions`.

    Raises:
        HostIOError: The file cannot be read.
        InputError: The file is malformed or exceeds `limits`.
    """
    replays = []
    warnings: list[str] = []
    for config in configs:
        history = read_history(name, limits, on_truncated=warnings.append)
        if isinstance(history, tuple):
            return replay_actions(configs, history, is_assumed=is_assumed)
        try:
            steps = run(config, history)
            replays.append(collect_replay(steps, name_victim, keep_all=keep_all, metrics=metrics))
        except InputError as error:
            raise error.locate(source=name) from None
    truncation = Note(warnings[0], is_essential=True) if warnings else None
    return RecordingResult(
        configs=configs, replays=replays, truncation=truncation, rotation=_find_rotation(name)
    )


def _find_rotation(name: str) -> Note | None:
    earlier = rotated_path(name)
    if name == "-" or not os.path.isfile(earlier):
        return None
    command = f"{shlex.join(['cat', earlier, name])} > {shlex.quote(f'{name}.all')}"
    return Note(
        f"the earlier samples in {earlier} were not checked. To include them, run "
        f"{quote_command(command)} and replay that file",
        is_essential=True,
    )
