"""Write the bill of materials of a release, as CycloneDX, from what its parts were built of."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from importlib.metadata import distributions
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from urllib.parse import quote, unquote

from hack.release.install_cel import install_cel
from hack.release.zipapp import ROOT, install
from memqos import __version__


def python_packages() -> Iterator[dict[str, Any]]:
    """List what all files hold beside memqos, and what built the binary and is partly in it."""
    with TemporaryDirectory() as folder:
        install(Path(folder))
        folders = [folder, str(ROOT / ".cache/debian-11/opt/builder")]
        for python_version in ("3.9", "3.11"):  # of the binary and of the image
            folders.append(f"{folder}/{python_version}")
            install_cel(Path(folders[-1]), python_version)
        for found in sorted(distributions(path=folders), key=lambda found: found.name):
            told = found.metadata["License-Expression"] or found.metadata["License"]
            yield component(found.name, found.version, f"pkg:pypi/{found.name.lower()}", told)


def debian_packages() -> Iterator[dict[str, Any]]:
    """List the packages of which the binary and the image were made, as far as they were."""
    for folder in ("debian-11.debs", "image.debs"):
        for path in sorted((ROOT / ".cache" / folder / "archives").glob("*.deb")):
            name, version, _ = unquote(path.name).split("_")
            yield component(name, version, f"pkg:deb/debian/{name}")


def component(name: str, version: str, purl: str, told: str | None = None) -> dict[str, Any]:
    """Describe one part."""
    found = {"type": "library", "name": name, "version": version}
    found["purl"] = f"{purl}@{quote(version, safe='')}"
    return {**found, "licenses": [{"license": {"name": told}}]} if told else found


def bill(parts: Iterable[dict[str, Any]]) -> dict[str, Any]:
    """Make the document, in which each part is listed once."""
    of = component("memqos", __version__, "pkg:pypi/memqos", "Apache-2.0")
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": {**of, "type": "application"}},
        "components": list({part["purl"]: part for part in parts}.values()),
    }


if __name__ == "__main__":
    print(json.dumps(bill([*python_packages(), *debian_packages()]), indent=2))
