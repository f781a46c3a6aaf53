"""A null evictionHard removes every threshold in a drop-in, but not in the main file."""

from pathlib import Path

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.kubelet.files import HEADER, make_node


# It sets no threshold, and its reservedMemory includes the default one of 100Mi.
STATIC = (CASES / "validate-checkpoint/drop-in-empties-evictionhard/config.yaml").read_text()
NULL = "evictionHard:\n"
THRESHOLD = "evictionHard: {memory.available: 100Mi}\n"


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize(
    ("files", "codes"),
    [
        ([STATIC, HEADER + NULL], ["reserved-memory-invalid"]),
        ([STATIC + THRESHOLD, HEADER + NULL, HEADER], ["reserved-memory-invalid"]),
        ([STATIC, HEADER + NULL, HEADER + THRESHOLD], []),
        ([STATIC, HEADER + "evictionHard: {}"], []),
        ([STATIC + NULL, HEADER], []),
    ],
)
def test_node_and_its_snapshot_fail_if_no_threshold_is_left(
    files: list[str], codes: list[str], tmp_path: Path
) -> None:
    root, saved = tmp_path / "node", tmp_path / "saved"
    make_node(root, files)
    memqos("snapshot", "--root", root, saved)

    for node in (root, saved):
        result = memqos("validate-checkpoint", "--root", node, "--first-start", "-o", "json")
        assert result.code == (1 if codes else 0)
        assert [finding["code"] for finding in result.json["findings"]] == codes


@pytest.mark.parametrize("later_files", [[], [HEADER + "maxPods: 60"]])
@pytest.mark.parametrize(("numa_size", "code"), [("500Mi", 3), ("450Mi", 0)])
def test_drop_ins_without_their_main_file_get_no_default_threshold(
    later_files: list[str], numa_size: str, code: int, tmp_path: Path
) -> None:
    settings = STATIC.replace("    memory: 500Mi", f"    memory: {numa_size}")
    for number, text in enumerate([settings + NULL, *later_files]):
        (tmp_path / f"{number}.conf").write_text(text)

    assert memqos("validate-checkpoint", "--kubelet-config", tmp_path).code == code


@pytest.mark.parametrize(
    ("names", "code"), [(["main.conf"], 3), (["config.yaml"], 1), (["empty.yaml", "20.conf"], 0)]
)
def test_name_alone_does_not_make_a_file_with_a_null_threshold_a_drop_in(
    names: list[str], code: int, tmp_path: Path
) -> None:
    # The reservations add up to 900Mi. With the default threshold, kubelet would need 1000Mi.
    settings = STATIC.replace("    memory: 500Mi", "    memory: 450Mi") + NULL
    for name in names:
        (tmp_path / name).write_text(HEADER if name == "empty.yaml" else settings)
    options = [f"--kubelet-config={tmp_path / name}" for name in names]

    assert memqos("validate-checkpoint", *options).code == code


def test_drop_in_beside_a_node_without_settings_gets_no_default_threshold(tmp_path: Path) -> None:
    root, drop_in = tmp_path / "node", tmp_path / "20.conf"
    make_node(root, [HEADER]).unlink()
    (root / "etc/systemd/system/kubelet.service").unlink()
    # The reservations add up to 900Mi. With the default threshold, kubelet would need 1000Mi.
    drop_in.write_text(STATIC.replace("    memory: 500Mi", "    memory: 450Mi") + NULL)

    result = memqos(
        "validate-checkpoint", "--root", root, "--first-start", "--kubelet-config", drop_in
    )

    assert result.code == 3  # Nothing fails, but the node's flags are unseen.
    assert "did not see kubelet's flags" in result.out
