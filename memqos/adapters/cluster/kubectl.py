"""Run the user's kubectl, which handles all authentication."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Iterator
from tempfile import TemporaryFile
from typing import Any, Final

from attrs import frozen

from memqos.errors import HostIOError
from memqos.formats.documents import iterate_items
from memqos.manifests.documents.objects import detach_item, iterate_objects


_TIMEOUT_SECONDS: Final = 300


@frozen
class Kubectl:
    """A wrapper for the kubectl on PATH.

    All methods raise `HostIOError` if kubectl is missing or times out.

    Attributes:
        options: Passed to every call, such as ``("--context=prod",)``.
    """

    options: tuple[str, ...] = ()

    def command(self, *arguments: str) -> list[str]:
        """Return the full kubectl command line for the arguments."""
        return ["kubectl", *self.options, *arguments]

    def environment(self) -> dict[str, str]:
        """Return the environment for kubectl, in which the user's kuberc has no effect.

        That file can add options to any command. Kubernetes recommends one that makes ``delete``
        ask first, and without an answer, kubectl then deletes nothing and exits with 0.
        """
        return {**os.environ, "KUBERC": "off"}

    def connect(self) -> None:
        """Check the connection to the API server. A credential plugin may prompt the user."""
        # Only this check reads kuberc, because that file can also forbid a credential plugin.
        if self.run("get", "--raw=/version", stderr=None, env=os.environ).returncode == 0:
            return
        # Before kubectl 1.34, "get --raw" drops the path of the server's URL, so it can fail
        # behind a gateway. "version" keeps the path, but does not say why a request was refused.
        if self.run("version", "--output=json", env=os.environ).returncode:
            raise HostIOError("kubectl", "cannot connect to the cluster; check your kubeconfig")

    def get(self, *arguments: str) -> Any:
        """Return the decoded output of ``kubectl get``."""
        output = self.read("get", *arguments, "--output=json")
        try:
            return json.loads(output)
        except ValueError, RecursionError:
            raise HostIOError("kubectl get", "the output is not valid JSON") from None

    def items(self, *arguments: str) -> Iterator[Any]:
        """Yield the objects that ``kubectl get`` lists, without holding a large list in memory."""
        with TemporaryFile() as file:
            self.read("get", *arguments, "--output=json", stdout=file)
            if not file.tell():
                raise HostIOError("kubectl get", "the output is empty")
            file.seek(0)
            for document in iterate_items(file, "kubectl get", detach_item):
                yield from (item.body for item in iterate_objects(document.data, document.path))

    def read(self, *arguments: str, **process_options: Any) -> bytes:
        """Run kubectl and return its standard output.

        Raises:
            HostIOError: kubectl failed. The error contains its message.
        """
        result = self.run(*arguments, **process_options)
        if result.returncode:
            raise HostIOError(f"kubectl {arguments[0]}", last_line(result.stderr))
        return result.stdout

    def run(self, *arguments: str, **process_options: Any) -> subprocess.CompletedProcess[bytes]:
        """Run kubectl without checking its exit code.

        `process_options` are passed to `subprocess.run`.
        """
        process_options.setdefault("stdout", subprocess.PIPE)
        process_options.setdefault("stderr", subprocess.PIPE)
        process_options.setdefault("env", self.environment())
        timeout = process_options.setdefault("timeout", _TIMEOUT_SECONDS)
        try:
            return subprocess.run(  # noqa: S603  # the user's own program and arguments
                self.command(*arguments),
                check=False,
                **process_options,
            )
        except FileNotFoundError:
            raise HostIOError("kubectl", "the program was not found on PATH") from None
        except subprocess.TimeoutExpired:
            message = f"the command timed out after {timeout}s"
            raise HostIOError(f"kubectl {arguments[0]}", message) from None


def last_line(stderr: bytes) -> str:
    """Return a program's error message without the warnings that precede it."""
    return stderr.decode("utf-8", "replace").strip().rpartition("\n")[2] or "no error message"
