"""Print the software bill of materials of a release in CycloneDX format.

Usage: python -m hack.release.sbom ARCHIVE...
"""

from __future__ import annotations

import json
import sys
import tarfile
from collections.abc import Iterable, Iterator, Mapping
from importlib.metadata import distributions
from pathlib import Path
from typing import Any
from urllib.parse import quote, unquote, urlencode

from memqos import __version__


#: The name of an archive's own bill of materials. memqos recognizes the archive by this file.
FILE_NAME = "memqos.cdx.json"
#: The licenses of the packages whose metadata does not name one.
_LICENSES = {"cel-python": "Apache-2.0", "google-re2": "BSD-3-Clause"}


def python_packages(site: Path) -> Iterator[dict[str, Any]]:
    """List the dependencies of memqos in a directory of packages."""
    for package in sorted(distributions(path=[str(site)]), key=lambda package: package.name):
        if package.name != "memqos":
            metadata = package.metadata
            license_name = metadata.get("License-Expression") or metadata.get("License")
            purl = f"pkg:pypi/{package.name.lower().replace('_', '-')}"
            license_name = license_name or _LICENSES.get(package.name)
            yield component(package.name, package.version, purl, license_name)


def conda_package(index: Mapping[str, str]) -> dict[str, Any]:
    """Describe a package of conda-forge, given its index.json."""
    name = index["name"]
    entry = component(name, index["version"], f"pkg:conda/{name}", index["license"])
    qualifiers = {"build": index["build"], "channel": "conda-forge", "subdir": index["subdir"]}
    return {**entry, "purl": f"{entry['purl']}?{urlencode(qualifiers)}"}


def archive_packages(path: Path) -> Iterator[dict[str, Any]]:
    """List the packages in an archive."""
    with tarfile.open(path) as archive:
        file = archive.extractfile(f"memqos/{FILE_NAME}")
        assert file is not None
        yield from json.load(file)["components"]


def debian_packages() -> Iterator[dict[str, Any]]:
    """List the Debian packages in the image, if it was built."""
    for path in sorted(Path(__file__).parents[2].glob(".cache/image.debs/archives/*.deb")):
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
    bundled = [part for name in sys.argv[1:] for part in archive_packages(Path(name))]
    print(json.dumps(build_sbom([*bundled, *debian_packages()]), indent=2))
