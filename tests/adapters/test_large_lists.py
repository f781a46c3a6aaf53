"""JSON lists that are read one item at a time. The thresholds are lowered to keep them small."""

import gzip
import json
import tracemalloc
from pathlib import Path
from typing import Any

import pytest

from memqos.adapters import manifests as manifest_files
from memqos.adapters.manifests import load_manifests
from memqos.errors import HostIOError, InputError
from memqos.formats import documents, goyaml, json_stream, text_stream
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.pods import workload
from memqos.manifests.reader import ReadOptions
from memqos.triage.postmortem.parsing.api_objects import nodes_by_address, parse_api_objects


@pytest.fixture(autouse=True)
def _small_thresholds(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(documents, "_LARGE_JSON_BYTES", 1000)
    monkeypatch.setattr(documents, "_MAX_LIST_START", 200)
    monkeypatch.setattr(text_stream, "_CHUNK_BYTES", 37)
    monkeypatch.setattr(json_stream, "_MIN_READ_LENGTH", 1)


def pods(count: int = 8) -> list[Any]:
    annotations = {"note": '], "items": [ \\ é \N{PACKAGE}'}
    return [
        {
            "kind": "Pod",
            "metadata": {"name": f"p{number}", "uid": f"u{number}", "annotations": annotations},
            "spec": {"nodeName": "n", "hostPID": False, "containers": [{"name": "app"}]},
            "status": {"hostIP": "192.0.2.1"},
        }
        for number in range(count)
    ]


def kubectl_list(items: list[Any]) -> str:
    return json.dumps({"apiVersion": "v1", "items": items, "kind": "List"}, indent=1)


def read(text: str) -> ManifestSet:
    Path("pods.json").write_text(text, encoding="utf-8")
    return load_manifests(["pods.json"], ReadOptions(lines=True, keep_pods=True))


def line_of(text: str, part: str) -> int:
    return text.count("\n", 0, text.index(part)) + 1


UNTYPED = [{"metadata": pod["metadata"], "spec": pod["spec"]} for pod in pods()]
WITHOUT_UID = [
    {"metadata": {"name": pod["metadata"]["name"]}, "spec": pod["spec"]} for pod in pods()
]
LAYOUTS = {
    "kubectl": kubectl_list(pods()),
    "api-server": json.dumps({"kind": "PodList", "items": WITHOUT_UID}, indent=2),
    "kind-last": json.dumps({"items": UNTYPED, "kind": "PodList"}, ensure_ascii=False),
    "kind-known-only-at-the-end": json.dumps({"items": WITHOUT_UID, "kind": "PodList"}, indent=2),
    "array": json.dumps(pods()),
    "array-of-lists": f"[{kubectl_list(pods())}]",
    "json-lines": "\n".join(map(json.dumps, pods())),
    "two-lists": kubectl_list(pods()[:1]) + kubectl_list(pods()[1:]),
    "yaml-follows": f"{kubectl_list(pods(7))}\n---\n"
    "{kind: Pod, metadata: {name: p7}, spec: {containers: [{name: app}]}}",
}


@pytest.mark.parametrize("layout", LAYOUTS)
def test_every_layout_gives_all_pods(layout: str) -> None:
    assert list(read(LAYOUTS[layout]).definitions) == [f"Pod/default/p{n}" for n in range(8)]


def test_list_that_is_cut_anywhere_is_an_error() -> None:
    text = kubectl_list(pods(5))

    for end in range(text.rindex('"kind": "Pod"') - 10, len(text)):
        with pytest.raises(InputError, match=r"pods\.json.*truncated"):
            read(text[:end])


@pytest.mark.parametrize(
    ("replacement", "message"),
    [
        ('"p6" "x"', "not JSON"),
        ("NaN", "NaN"),
        ('"p6", "name": "p9"', "duplicate key 'name'"),
        ("[" * 300 + "]" * 300, "nested more than 200"),
        ("[" * 3000 + "]" * 3000, "nested more than 200"),
        ("6", r"items\[6\]\.metadata\.name"),
    ],
    ids=["syntax", "constant", "duplicate", "deep", "recursion", "type"],
)
def test_invalid_item_is_an_error(replacement: str, message: str) -> None:
    with pytest.raises(InputError, match=message):
        read(kubectl_list(pods()).replace('"p6"', replacement))


@pytest.mark.parametrize("end", [', "items": [], "kind": "List"}', "}", ', "kind": "List"} x'])
def test_invalid_end_of_a_list_is_an_error(end: str) -> None:
    with pytest.raises(InputError):
        read('{"items": ' + json.dumps(pods()) + end)


def test_unknown_field_is_located_without_parsing_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(goyaml, "decode_stream")
    items = pods()
    items[6]["spec"]["containers"][0]["novel"] = 1
    text = kubectl_list(items)

    (note,) = read(text).unknown_fields

    assert f"line {line_of(text, 'novel')}:" in note.message
    assert "items[6].spec.containers[0].novel" in note.message


def test_document_after_a_list_keeps_its_position() -> None:
    text = LAYOUTS["yaml-follows"]

    last = read(text).definitions["Pod/default/p7"]

    assert (last.document, last.line) == (2, line_of(text, "p7"))


def test_size_limit_applies_to_each_item_only_in_a_named_plain_file(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(manifest_files, "MAX_STREAM_BYTES", 3000)
    text = kubectl_list(pods(30))
    Path("pods.gz").write_bytes(gzip.compress(text.encode()))

    assert len(read(text).definitions) == 30
    for name in (".", "pods.gz"):
        with pytest.raises(HostIOError, match="larger than 3000"):
            load_manifests([name])
    for refused in (text.replace("p20", "x" * 6000), "# YAML\n" * 500):
        with pytest.raises(HostIOError, match=r"larger than 3000.*-o json"):
            read(refused)


def test_number_of_items_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(documents, "_MAX_ITEMS", 8)

    assert len(read(kubectl_list(pods(8))).definitions) == 8
    with pytest.raises(InputError, match=r"more than 8 objects.*--field-selector"):
        read(kubectl_list(pods(9)))


def test_listed_pods_do_not_count_as_replicas(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(workload, "_MAX_REPLICAS", 5)

    assert len(workload.replicate(list(read(kubectl_list(pods())).definitions.values()))) == 8


def test_list_is_not_held_in_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(text_stream, "_CHUNK_BYTES", 10_000)
    text = kubectl_list(pods(100)).replace("note", "x" * 30_000)
    read(text)

    tracemalloc.start()
    load_manifests(["pods.json"], ReadOptions(keep_pods=True))
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()

    assert peak < len(text) / 4


def test_only_pods_that_may_record_a_kill_are_kept() -> None:
    items = pods()
    states = [
        {"lastState": {"terminated": {"reason": "OOMKilled", "exitCode": 1}}},
        {"state": {"terminated": {"reason": "Error", "exitCode": 137}}},
        {"state": {"terminated": {"reason": "Completed", "exitCode": 0}}},
    ]
    for pod, state in zip(items, states, strict=False):
        pod["status"]["initContainerStatuses"] = [{"name": "init", **state}]
    items[3]["status"]["message"] = "The node was low on resource: memory."
    items[7]["status"]["hostIPs"] = [{"ip": "2001:db8::1"}]

    kept = read(kubectl_list(items)).pod_objects["pods.json"]

    assert [item for item in kept if "metadata" in item] == [items[0], items[1], items[3]]
    assert parse_api_objects({"": kept}) == parse_api_objects({"": items})
    assert set(nodes_by_address(kept)) == {("192.0.2.1", "n"), ("2001:db8::1", "n")}
