"""Run memqos in the test process or as a subprocess."""

import io
import json
import os
import subprocess
import sys
from contextlib import redirect_stderr, redirect_stdout
from functools import cache
from pathlib import Path
from typing import Any, BinaryIO

from attrs import frozen
from jsonschema_rs import Draft202012Validator

from memqos.adapters.package_data import schema_text
from memqos_cli.run import run


#: The installed entry point, next to the interpreter that runs the tests.
PROGRAM = Path(sys.executable).with_name("memqos")

# No test may use the developer's cache. To memqos even an empty CI means that, and to others not.
os.environ.setdefault("CI", "")


@frozen
class CommandResult:
    """The exit code, standard output and standard error of a run."""

    code: int
    out: str
    err: str

    @property
    def is_json(self) -> bool:
        """Whether stdout has JSON instead of a screen."""
        return self.out.startswith("{")

    @property
    def json(self) -> Any:
        """The JSON document on stdout, checked against the schema of its kind."""
        document = json.loads(self.out)
        validator(document["kind"]).validate(document)
        return document


@cache
def validator(kind: str) -> Draft202012Validator:
    """Return the validator of an output kind. test_schema.py checks the schema itself."""
    return Draft202012Validator(json.loads(schema_text(kind)))


def memqos(*arguments: str | Path, stdin: bytes | Path = b"") -> CommandResult:
    """Run memqos in this process. With a path, standard input is a real pipe with its content."""
    out, err = (io.TextIOWrapper(io.BytesIO(), encoding="utf-8") for _ in range(2))
    original_stdin = sys.stdin
    stream = _filled_pipe(stdin) if isinstance(stdin, Path) else io.BytesIO(stdin)
    sys.stdin = io.TextIOWrapper(stream, encoding="utf-8")
    try:
        with sys.stdin, redirect_stdout(out), redirect_stderr(err):
            code = run([str(argument) for argument in arguments])
            out.flush()
            err.flush()
    finally:
        sys.stdin = original_stdin
    outputs = [stream.buffer.getvalue().decode() for stream in (out, err)]
    return CommandResult(code, outputs[0], outputs[1])


def _filled_pipe(path: Path) -> BinaryIO:
    data = path.read_bytes()
    read_end, write_end = os.pipe()
    os.set_blocking(write_end, False)
    written = os.write(write_end, data)
    os.close(write_end)
    assert written == len(data), f"{path} does not fit in a pipe"
    return os.fdopen(read_end, "rb")


def run_program(*arguments: str | Path, **options: Any) -> subprocess.CompletedProcess[str]:
    """Run the installed program."""
    options = {"capture_output": True, "text": True, "timeout": 60} | options
    result: subprocess.CompletedProcess[str] = subprocess.run(
        [PROGRAM, *arguments], check=False, **options
    )
    return result
