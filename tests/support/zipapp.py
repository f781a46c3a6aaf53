"""Build the zipapp for a test."""

import shutil
from importlib.util import find_spec
from pathlib import Path

from hack.release.zipapp import build


def build_here(directory: Path) -> Path:
    """Build the zipapp offline, from the installed packages."""
    site = directory / "site"
    for name in ("attr", "attrs", "click", "prometheus_client", "yaml"):
        spec = find_spec(name)
        assert spec is not None
        assert spec.origin is not None
        shutil.copytree(Path(spec.origin).parent, site / name)
    target = directory / "memqos.pyz"
    build(target, site)
    return target
