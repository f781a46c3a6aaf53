"""Inputs and helpers for the tests of the OOM commands."""

import json
from pathlib import Path
from typing import Any

from tests.support.paths import DATA


STORM = DATA / "recordings" / "starve-classic.jsonl.gz"


def unwrap(text: str) -> str:
    """Join wrapped lines."""
    return " ".join(text.split())


def config_file(directory: Path, **fields: Any) -> Path:
    """Write an OOMConfig in a machine configuration of several documents."""
    path = directory / "config.yaml"
    document = {"apiVersion": "v1alpha1", "kind": "OOMConfig", **fields}
    path.write_text(f"version: v1alpha1\nmachine: {{}}\n---\n{json.dumps(document)}\n")
    return path
