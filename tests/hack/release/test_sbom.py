"""Tests for the software bill of materials."""

from hack.release.sbom import build_sbom, component


def test_duplicate_component_is_listed_once() -> None:
    """CycloneDX requires unique components, and the two archives share packages."""
    parts = [
        component(name, version, f"pkg:deb/debian/{name}")
        for name, version in (("libnsl2", "1.3.0-2"), ("zlib1g", "1:1.2"), ("libnsl2", "1.3.0-2"))
    ]
    assert build_sbom(parts)["components"] == parts[:2]
    assert parts[1]["purl"] == "pkg:deb/debian/zlib1g@1%3A1.2"
