"""Tests for the boot history and for locating the kernel image."""

import pytest

from memqos.memory_manager.iomem import parse_iomem
from memqos.memory_manager.reboot.history import (
    MAX_BOOTS,
    Boot,
    BootRecord,
    add_boot,
    encode_boots,
    find_image_node,
    parse_boots,
)


BOOT = Boot(
    boot_id="a",
    booted=1797515007,
    kernel="6.12.117+deb12-cloud-amd64",
    image_bytes=46137344,
    image_parts_bytes=35933312,
    image_node=1,
    image_moves=True,
    memory_bytes={0: 1055453184, 1: 1011990528},
)
LINE = encode_boots([BOOT]).strip()

# Abridged from Linux 6.12. Node 0 starts at 4Ki, and node 1 at 1Gi.
ZONEINFO = """\
Node 0, zone      DMA
  pages free     3840
        spanned  4095
        managed  3840
  start_pfn:           1
Node 0, zone    DMA32
        spanned  258048
  start_pfn:           4096
Node 0, zone   Movable
        spanned  0
Node 1, zone    DMA32
        spanned  262144
  start_pfn:           262144
"""


def test_history_round_trips() -> None:
    boots = (
        BOOT,
        BOOT._replace(boot_id="b", booted=None, image_bytes=None, image_parts_bytes=None),
        BOOT._replace(boot_id="c", image_node=None, image_moves=False),
    )

    assert parse_boots(encode_boots(boots)) == BootRecord(boots, None)


def test_unknown_fields_are_ignored() -> None:
    assert parse_boots(LINE.replace("{", '{"new": [1], ', 1)) == BootRecord((BOOT,), None)


@pytest.mark.parametrize(
    ("line", "message"),
    [
        (LINE[:40], "not JSON"),
        ("\0" * 300, "not JSON"),
        ("[]", "$: expected an object"),
        ("{}", "$.memoryBytes: no NUMA node"),
        (LINE.replace('"0":', '"node0":'), "$.memoryBytes: 'node0' is not a NUMA node"),
        (LINE.replace("1055453184", "-1"), "$.memoryBytes.0: -1 is not between"),
        (LINE.replace('"a"', "1"), "$.bootID: expected a string, got the number 1"),
    ],
)
def test_damaged_line_is_skipped_with_a_warning(line: str, message: str) -> None:
    last = BOOT._replace(boot_id="b")

    record = parse_boots(f"{LINE}\n{line}\n{encode_boots([last])}")

    assert record.boots == (BOOT, last)
    assert (record.warning or "").startswith(f"line 2 is damaged and was skipped: {message}")


def test_many_damaged_lines_give_one_warning() -> None:
    assert parse_boots("x\n" * 1000) == BootRecord(
        (),
        "line 1 is damaged and was skipped: not JSON (and 999 more)",
    )


def test_add_boot_drops_the_oldest_and_replaces_duplicates() -> None:
    boots: tuple[Boot, ...] = ()
    for number in range(MAX_BOOTS + 5):
        boots = add_boot(boots, BOOT._replace(boot_id=str(number)))
    updated = add_boot(boots, boots[-1]._replace(image_node=0))

    assert [boots[0].boot_id, boots[-1].boot_id, len(boots)] == ["5", "104", MAX_BOOTS]
    assert (updated[:-1], updated[-1].image_node) == (boots[:-1], 0)


def test_unprivileged_update_keeps_the_recorded_kernel_image() -> None:
    hidden = BOOT._replace(image_bytes=None, image_parts_bytes=None, image_node=None)

    assert add_boot([BOOT], hidden) == (BOOT,)
    assert add_boot([hidden], BOOT) == (BOOT,)


@pytest.mark.parametrize(
    ("addresses", "node"),
    [
        ("01000000-03bfffff", 0),
        ("40000000-42bfffff", 1),
        ("3fe00000-42bfffff", None),  # on both
        ("90000000-92bfffff", None),  # on neither
        ("00000000-00000000", None),  # hidden
    ],
)
def test_kernel_node_is_found_only_if_one_node_contains_the_image(
    addresses: str, node: int | None
) -> None:
    image = parse_iomem(f"  {addresses} : Kernel code\n")

    assert find_image_node(image, ZONEINFO, 4096) == node


def test_kernel_footprint_includes_read_only_data() -> None:
    text = "".join(
        f"  {addresses} : Kernel {name}\n"
        for addresses, name in (
            ("1000-1fff", "code"),
            ("2000-2fff", "rodata"),
            ("8000-8fff", "bss"),
        )
    )

    image = parse_iomem(text)

    assert (image.size_bytes, image.parts_bytes, len(image.segments)) == (0x8000, 0x3000, 2)
