"""Read the versions of one chart from the index of a chart repository."""

import json

import pytest
import yaml

from memqos.repository.downloads import index
from memqos.repository.downloads.index import read_links
from memqos.repository.downloads.results import DownloadError, DownloadProblem


INDEX = {
    "apiVersion": "v1",
    "entries": {
        "db": [{"version": "1.0.0", "urls": ["db.tgz"], "annotations": {"web": "a"}}],
        "web": [
            {"version": "2.0.0", "urls": ["first.tgz", "second.tgz"], "description": "a\nweb:\n"},
            {"version": "2.0.0", "urls": ["repeated.tgz"]},
            {"version": "1.5.0", "urls": []},
            {"version": "1.0.0", "urls": ["old.tgz"]},
        ],
        "web-extra": [{"version": "3.0.0", "urls": ["extra.tgz"]}],
    },
    "generated": "now",
}


@pytest.mark.parametrize(
    "text",
    [
        yaml.safe_dump(INDEX),
        yaml.safe_dump(INDEX, indent=4, line_break="\r\n"),
        yaml.safe_dump(INDEX, default_style='"'),
        json.dumps(INDEX),
    ],
    ids=["as Helm writes it", "indented", "quoted", "JSON"],
)
def test_each_version_gets_its_first_link(text: str) -> None:
    assert read_links(text.encode(), "web") == {"2.0.0": "first.tgz", "1.0.0": "old.tgz"}
    assert read_links(text.encode(), "we.") == {}


def test_alias_can_refer_to_another_chart() -> None:
    text = b"entries:\n  db:\n  - {urls: &a [a.tgz]}\n  web:\n  - {version: 1.10, urls: *a}\n"

    assert read_links(text, "web") == {"1.10": "a.tgz"}


def test_only_the_lines_of_the_chart_count_toward_the_limit(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(index, "_MAX_PARSED_BYTES", 100)

    assert read_links(yaml.safe_dump(INDEX).encode(), "web-extra") == {"3.0.0": "extra.tgz"}
    with pytest.raises(DownloadError) as raised:
        read_links(json.dumps(INDEX).encode(), "web-extra")
    assert raised.value.problem is DownloadProblem.TOO_LARGE


def test_error_does_not_quote_the_index() -> None:
    with pytest.raises(DownloadError) as raised:
        read_links(b"entries: *hunter2", "web")

    assert "hunter2" not in str(raised.value)
