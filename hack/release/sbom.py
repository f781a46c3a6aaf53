"""Print the software bill of materials of a release in CycloneDX format."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from importlib.metadata import distributions
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from urllib.parse import quote, unquote

from hack.release.packages import install_cel
from hack.release.zipapp import ROOT, install
from memqos import __version__


def python_packages() -> Iterator[dict[str, Any]]:
    """List the bundled Python packages, including those that build the binary."""
    with TemporaryDirectory() as directory:
        install(Path(directory))
        directories = [directory, str(ROOT / ".cache/debian-11/opt/builder")]
        for python_version in ("3.9", "3.11"):  # of the binary and of the image
            directories.append(f"{directory}/{python_version}")
            install_cel(Path(directories[-1]), python_version)
        for package in sorted(distributions(path=directories), key=lambda package: package.name):
            license_name = package.metadata["License-Expression"] or package.metadata["License"]
            yield component(
                package.name, package.version, f"pkg:pypi/{package.name.lower()}", license_name
            )


def debian_packages() -> Iterator[dict[str, Any]]:
    """List the Debian packages in the binary and the image, if those were built."""
    for directory in ("debian-11.debs", "image.debs"):
        for path in sorted((ROOT / ".cache" / directory / "archives").glob("*.deb")):
            name, version, _ = unquote(path.name).split("_")
            yield component(name, version, f"pkg:deb/debian/{name}")


def component(
    name: str, version: str, purl: str, license_name: str | None = None
) -> dict[str, Any]:
    """Return a CycloneDX component."""
    entry = {"type": "library", "name": name, "version": version}
    entry["purl"] = f"{purl}@{quote(version, safe='')}"
    return {**entry, "licenses": [{"license": {"name": license_name}}]} if license_name else entry


def build_sbom(parts: Iterable[dict[str, Any]]) -> dict[str, Any]:
    """Return the CycloneDX document, without duplicate components."""
    subject = component("memqos", __version__, "pkg:pypi/memqos", "Apache-2.0")
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": {**subject, "type": "application"}},
        "components": list({part["purl"]: part for part in parts}.values()),
    }


if __name__ == "__main__":
    print(json.dumps(build_sbom([*python_packages(), *debian_packages()]), indent=2))
