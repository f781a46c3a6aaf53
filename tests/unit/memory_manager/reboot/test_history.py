"""memqos.memory_manager.reboot.history: what is read, what is refused, where the image lies."""

import pytest
from attrs import evolve

from memqos.memory_manager.iomem import parse_iomem
from memqos.memory_manager.reboot.history import (
    MAX_BOOTS,
    Boot,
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

# As Linux 6.12 prints it, with the counters cut: node 0 from 4 KiB, node 1 from 1 GiB.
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


def test_a_record_is_read_as_it_was_written() -> None:
    """Nothing is lost, and what is not known stays unknown."""
    boots = (
        BOOT,
        evolve(BOOT, boot_id="b", booted=None, image_bytes=None, image_parts_bytes=None),
        evolve(BOOT, boot_id="c", image_node=None, image_moves=False),
    )

    assert parse_boots(encode_boots(boots)) == (boots, None)


def test_fields_of_later_releases_are_left_out() -> None:
    """An older memqos reads the record of a newer one."""
    assert parse_boots(LINE.replace("{", '{"new": [1], ', 1)) == ((BOOT,), None)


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
def test_a_damaged_line_is_left_out(line: str, message: str) -> None:
    """A power failure leaves one; the boots around it count, and the warning names it."""
    last = evolve(BOOT, boot_id="b")

    boots, warning = parse_boots(f"{LINE}\n{line}\n{encode_boots([last])}")

    assert boots == (BOOT, last)
    assert (warning or "").startswith(f"line 2 is damaged and was skipped: {message}")


def test_many_damaged_lines_are_one_warning() -> None:
    """A file of anything else is no flood of messages."""
    assert parse_boots("x\n" * 1000) == (
        (),
        "line 1 is damaged and was skipped: not JSON (and 999 more)",
    )


def test_a_record_is_bounded_and_has_each_boot_once() -> None:
    """The oldest boots go; a boot that is recorded again replaces its entry."""
    boots: tuple[Boot, ...] = ()
    for number in range(MAX_BOOTS + 5):
        boots = add_boot(boots, evolve(BOOT, boot_id=str(number)))
    again = add_boot(boots, evolve(boots[-1], image_node=0))

    assert [boots[0].boot_id, boots[-1].boot_id, len(boots)] == ["5", "104", MAX_BOOTS]
    assert (again[:-1], again[-1].image_node) == (boots[:-1], 0)


def test_a_less_privileged_reading_loses_nothing() -> None:
    """Without CAP_SYS_ADMIN the image is hidden; it lies where it lay when it was recorded."""
    hidden = evolve(BOOT, image_bytes=None, image_parts_bytes=None, image_node=None)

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
def test_the_image_lies_where_a_zone_has_all_of_it(addresses: str, node: int | None) -> None:
    """The address range of the image is looked up in those of the zones."""
    image = parse_iomem(f"  {addresses} : Kernel code\n")

    assert find_image_node(image, ZONEINFO, 4096) == node


def test_the_parts_of_an_image_count_its_read_only_data() -> None:
    """Kubelet leaves "Kernel rodata" out, but it occupies memory as the others do."""
    text = "".join(
        f"  {place} : Kernel {name}\n"
        for place, name in (("1000-1fff", "code"), ("2000-2fff", "rodata"), ("8000-8fff", "bss"))
    )

    image = parse_iomem(text)

    assert (image.size_bytes, image.parts_bytes, len(image.segments)) == (0x8000, 0x3000, 2)
