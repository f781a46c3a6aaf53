"""Run Helm and Kustomize without credentials or a network, and with bounded resources."""

from __future__ import annotations

import os
import re
import resource
import selectors
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from threading import Event
from time import monotonic

from memqos.base._util import parse_int
from memqos.errors import InputError, MissingDependencyError
from memqos.repository.files.errors import ToolError, classify_rejection


MAX_SECONDS = 120
MAX_OUTPUT_BYTES = 64 * 1024 * 1024
#: Address space, of which the Go runtime reserves more than 1 GiB without using it.
MAX_MEMORY_BYTES = 6 * 1024 * 1024 * 1024
# Nothing can listen on port 0.
_UNREACHABLE_PROXY = "http://127.0.0.1:0"
POLL_SECONDS = 0.1
_MAX_ERROR_LENGTH = 20_000
_MAX_REASON_LENGTH = 600
# How the tools reject their input, as in "Error: execution error at (app/templates/db.yaml:1:3)".
# Running out of memory is a "fatal error", and an unknown flag means that the tool is too old.
_REJECTION = rb"(?m)^(?:[Ee]rror|panic): (?!unknown flag)"
# The first line of a script that looks up its interpreter on PATH: #!/usr/bin/env bash
_NEEDS_PATH = rb"#! *(?:/usr)?/bin/env\s"
# A shell exits with one of these if it cannot find or run a command.
_COMMAND_NOT_RUN = (126, 127)


class ToolTimeoutError(InputError):
    """A tool did not finish in time."""


class ToolSizeError(InputError):
    """A tool printed or read too much."""


def find_tool(*names: str) -> str:
    """Return the absolute path of the first of several programs that is on PATH.

    A version manager's shim that starts with ``#!/usr/bin/env`` cannot run without a PATH, so the
    search continues after it.

    Raises:
        MissingDependencyError: None of them is.
    """
    # A relative entry would find a program in the repository.
    directories = list(filter(os.path.isabs, os.get_exec_path()))
    found = (shutil.which(name, path=directory) for name in names for directory in directories)
    shims = []
    for program in filter(None, found):
        if not _starts_with(program, _NEEDS_PATH):
            return program
        shims.append(program)
    if shims:
        raise MissingDependencyError(_describe_wrapper(shims[0]))
    raise MissingDependencyError(f"{' or '.join(names)} is not on PATH; install it")


def _starts_with(program: str, pattern: bytes) -> bool:
    with suppress(OSError), open(program, "rb") as file:  # It can be executable, but unreadable.
        return re.match(pattern, file.read(64)) is not None
    return False


def _describe_wrapper(program: str) -> str:
    name = os.path.basename(program)
    return (
        f"{program} is a wrapper script, which cannot run in the empty environment that memqos "
        f"gives it; put the directory of the real {name} first on PATH ('asdf which {name}' or "
        f"'mise which {name}' shows where it is)"
    )


def run_tool(
    argv: Sequence[str],
    scratch: str,
    stop: Event,
    *,
    noise: str = "",
    environment: Mapping[str, str] | None = None,
    max_read_bytes: int | None = None,
) -> bytes:
    """Run a program, and return its standard output.

    Args:
        argv: The absolute path of the program, and its arguments.
        scratch: A temporary directory, which becomes its home and working directory.
        stop: Set to kill the program.
        noise: A regular expression for text to remove from its error message.
        environment: Variables that override the defaults, such as the unreachable proxy.
        max_read_bytes: How much it may read from files and the network, on Linux.

    Raises:
        RenderError: The program rejected its input.
        InputError: The program failed otherwise, exceeded a limit, or was stopped.
    """
    name = os.path.basename(argv[0])
    defaults = {
        "GOMAXPROCS": "1",  # Targets already run in parallel, and each thread takes address space.
        "GOGC": "200",  # Fewer collections at startup, which is most of a typical run.
        "HOME": scratch,
        "TMPDIR": scratch,
        "PATH": os.devnull,
        "HTTP_PROXY": _UNREACHABLE_PROXY,
        "HTTPS_PROXY": _UNREACHABLE_PROXY,
    }
    try:
        process = subprocess.Popen(  # noqa: S603 - no shell, and the paths are absolute
            argv,
            cwd=scratch,
            env={**defaults, **(environment or {})},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )
    except OSError as error:
        raise InputError(f"cannot run {argv[0]}: {error.strerror}") from error
    with process:
        try:
            _limit_memory(process.pid)
            output, errors = _communicate(process, name, stop, max_read_bytes)
        finally:
            process.kill()
    if process.returncode in _COMMAND_NOT_RUN and _starts_with(argv[0], b"#!"):
        raise MissingDependencyError(_describe_wrapper(argv[0]))
    if process.returncode:
        reason = _reason(errors, noise) or f"status {process.returncode}"
        if process.returncode > 0 and re.search(_REJECTION, errors):
            raise classify_rejection(name, reason)
        raise ToolError(f"{name} failed with status {process.returncode}", reason, name)
    return output


def _limit_memory(pid: int) -> None:
    # RLIMIT_DATA does not stop a single large allocation in a Go program.
    if hasattr(resource, "prlimit"):
        with suppress(OSError):  # the process has ended, or already has a lower limit
            resource.prlimit(pid, resource.RLIMIT_AS, (MAX_MEMORY_BYTES, MAX_MEMORY_BYTES))


def _bytes_read(pid: int) -> int:
    """Return how much a process has read. Helm keeps a download in memory, so no file shows it."""
    with suppress(OSError, IndexError), open(f"/proc/{pid}/io", encoding="ascii") as file:
        return parse_int(file.readline().split()[1])  # rchar: 6976
    return 0


def _communicate(
    process: subprocess.Popen[bytes], name: str, stop: Event, max_read_bytes: int | None
) -> tuple[bytes, bytes]:
    """Wait for a process like `Popen.communicate`, but also limit the size of its output."""
    deadline = monotonic() + MAX_SECONDS
    output, errors = bytearray(), bytearray()
    with selectors.DefaultSelector() as selector:
        for pipe, buffer in ((process.stdout, output), (process.stderr, errors)):
            selector.register(pipe or -1, selectors.EVENT_READ, buffer)
        while selector.get_map() or process.poll() is None:
            if stop.is_set():
                raise InputError(f"{name} was stopped")
            if monotonic() >= deadline:
                raise ToolTimeoutError(f"{name} did not finish within {MAX_SECONDS} seconds")
            if max_read_bytes and _bytes_read(process.pid) > max_read_bytes:
                raise ToolSizeError(f"{name} read more than {max_read_bytes} bytes")
            if not selector.get_map():
                with suppress(subprocess.TimeoutExpired):
                    process.wait(POLL_SECONDS)
                continue
            for key, _ in selector.select(POLL_SECONDS):
                if chunk := os.read(key.fd, 1 << 16):
                    key.data.extend(chunk)
                else:
                    selector.unregister(key.fd)
            if len(output) + len(errors) > MAX_OUTPUT_BYTES:
                raise ToolSizeError(f"{name} printed more than {MAX_OUTPUT_BYTES} bytes")
    return bytes(output), bytes(errors)


def _reason(errors: bytes, noise: str) -> str:
    """Return a tool's error on one line, without the warnings before it."""
    text = errors.decode("utf-8", "replace")
    for prefix in ("\nError: ", "\nerror: "):
        text = f"\n{text}".split(prefix, 1)[-1]
    reason = " ".join(text.partition("\nUse --debug")[0].split())
    reason = re.sub(noise, "", reason[-_MAX_ERROR_LENGTH:])
    if len(reason) <= _MAX_REASON_LENGTH:
        return reason
    # Go wraps errors, so the cause is at the end.
    return f"{reason[: _MAX_REASON_LENGTH // 4]} ... {reason[-_MAX_REASON_LENGTH * 3 // 4 :]}"
