"""Tests for reading manifests from files, directories and standard input."""

import io
import os
import sys
import tracemalloc
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from memqos.adapters import manifests as manifest_files
from memqos.adapters.manifests import load_manifests
from memqos.errors import HostIOError
from memqos.manifests.resolve import admit


POD = "kind: Pod\nmetadata: {{name: {}}}\nspec: {{containers: [{{name: c}}]}}\n"


def names(*sources: Path | str) -> list[str]:
    """Return the pods' names."""
    manifests = load_manifests(list(map(str, sources)))
    return [workload.pod.name for workload in admit(manifests).workloads]


def test_special_or_missing_file_raises_without_blocking(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe.yaml")
    (tmp_path / "empty").mkdir()
    (tmp_path / "broken.yaml").symlink_to("nowhere")

    for name in ("/dev/zero", "/dev/full", tmp_path / "pipe.yaml", tmp_path, "", "a\0b"):
        with pytest.raises(HostIOError):
            names(name)
    with pytest.raises(HostIOError, match="no manifest files"):
        names(tmp_path / "empty")
    with pytest.raises(HostIOError, match=r"broken\.yaml: No such file"):
        names(tmp_path / "broken.yaml")


def test_unreadable_directory_raises() -> None:
    user = os.geteuid()
    os.seteuid(user or 65534)  # root can list any directory
    try:
        with TemporaryDirectory() as directory:
            Path(directory, "secret").mkdir(mode=0)
            with pytest.raises(HostIOError, match="secret"):
                names(directory)
    finally:
        os.seteuid(user)


def test_closed_standard_input_raises(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "stdin", None)

    with pytest.raises(HostIOError, match="closed"):
        names("-")


def test_input_above_the_size_limit_raises(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(manifest_files, "MAX_STREAM_BYTES", 200_000)
    (tmp_path / "large.yaml").write_text("# comment\n" * 30_000)

    with pytest.raises(HostIOError, match=r"large\.yaml: .*larger than 200000 bytes"):
        names(tmp_path / "large.yaml")


def test_yaml_stream_is_not_held_in_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    """Parsing 16 MB of ConfigMaps allocates less than 2 MB."""
    document = b"---\nkind: ConfigMap\ndata: {a: '" + b"x" * 4000 + b"'}\n"
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(document)))
    assert names("-") == []  # trigger the lazy imports before measuring
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(document * 4000)))

    tracemalloc.start()
    assert names("-") == []
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()

    assert peak < 2_000_000
