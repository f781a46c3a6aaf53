"""The bill of materials of a release."""

from hack.release.sbom import bill, component


def test_a_part_is_listed_once() -> None:
    """CycloneDX wants unique components, and binary and image have packages in common."""
    parts = [
        component(name, version, f"pkg:deb/debian/{name}")
        for name, version in (("libnsl2", "1.3.0-2"), ("zlib1g", "1:1.2"), ("libnsl2", "1.3.0-2"))
    ]
    assert bill(parts)["components"] == parts[:2]
    assert parts[1]["purl"] == "pkg:deb/debian/zlib1g@1%3A1.2"
