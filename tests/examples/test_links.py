"""Check that every link to a file or a heading of this repository has a target.

That covers the links in Markdown files, and the addresses that screens and scripts print. Links to
other sites would need a network, and are not checked.
"""

import re
from collections import Counter
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from urllib.parse import unquote, urlsplit

import pytest
from markdown_it import MarkdownIt
from markdown_it.token import Token

from memqos.reporting.rules.catalog import RULE_GROUPS
from tests.support.commands.cases import CASES
from tests.support.commands.golden import SCREENS
from tests.support.paths import ROOT


RULE_PAGES = ROOT / "memqos/reporting/rules/pages"
#: docs/conf.py puts a page for each group of rules beside the rule pages, with a heading per code.
GROUP_ANCHORS = {
    RULE_PAGES / f"{group.page}.md": {rule.code for rule in group} for group in RULE_GROUPS
}
#: Matches "docs/ci.md" or "docs/ci.md#add-a-baseline", but not the end of another site's URL.
ADDRESS = re.compile(r"(?<![\w/-])docs/[\w/-]+\.md(?:#[\w-]+)?")
#: Matches the target in `<img src="static/doctor.svg">`.
HTML_TARGET = re.compile(r'\b(?:href|src)="([^"]*)"')
#: Matches "[the guide][ci]", which Markdown leaves as text if the page does not define "ci".
UNDEFINED_REFERENCE = re.compile(r"\[[^]]+\]\[[^]]*\]")
#: Every address that a release has printed, with a word that its reader is looking for there.
#: Installed units and alerts keep printing an address after an upgrade, so never remove one.
PRINTED_ADDRESSES = {
    "docs/any-node.md": "talosctl",
    "docs/any-node.md#collect-files-with-a-shell-script": "collect.sh",
    "docs/ci.md#check-what-flux-deploys": "helm template",
    "docs/ci.md#produce-the-kubelet-configuration-from-its-source": "NodeConfig",
    "docs/deployment.md": "Mount kubelet's settings",
    "docs/deployment.md#mount-kubelets-settings": "--config-dir",
    "docs/reserved-cgroup.md#choose-a-fix": "top-level slice",
}


def markdown_files() -> list[Path]:
    """Return the project's pages, without the inputs of cases and the copies for the site."""
    files = list(ROOT.glob("*.md"))
    for directory in (".github", "cli", "docs", "examples", "hack", "memqos", "tests"):
        files.extend((ROOT / directory).rglob("*.md"))
    excluded = {CASES, ROOT / "docs/generated"}
    return sorted(file for file in files if excluded.isdisjoint(file.parents))


@pytest.mark.parametrize("page", markdown_files(), ids=lambda page: str(page.relative_to(ROOT)))
def test_links_of_a_page_have_a_target(page: Path) -> None:
    assert broken_links(page) == []


@pytest.mark.parametrize(
    "directory", [ROOT / "memqos", ROOT / "cli", ROOT / "examples", SCREENS], ids=lambda d: d.name
)
def test_addresses_in_screens_and_scripts_have_a_target(directory: Path) -> None:
    # The source has the messages that no case prints, and the golden files have the addresses
    # that the source builds from parts.
    printed = {
        address: file
        for file in directory.rglob("*")
        if file.is_file() and file.suffix != ".pyc"
        for address in addresses(file)
    }

    broken = {
        address: str(file.relative_to(ROOT))
        for address, file in printed.items()
        if not has_target(address, ROOT / "README.md")
    }

    assert printed
    assert broken == {}


@pytest.mark.parametrize(("address", "subject"), PRINTED_ADDRESSES.items())
def test_printed_address_leads_to_its_subject(address: str, subject: str) -> None:
    path, _, anchor = address.partition("#")
    page = ROOT / path

    text = sections(page)[anchor] if anchor else page.read_text(encoding="utf-8")

    assert subject in text


def test_every_address_of_a_screen_an_alert_or_a_unit_has_a_subject() -> None:
    directories = (SCREENS, ROOT / "examples/kubernetes", ROOT / "examples/systemd")
    files = [file for directory in directories for file in directory.rglob("*") if file.is_file()]

    printed = {address for file in files for address in addresses(file)}

    assert printed - PRINTED_ADDRESSES.keys() == set()


@pytest.mark.parametrize(
    ("text", "broken"),
    [
        ("[a](other.md) [b](other.md#the---root-option) [c](#top) [d](.)", []),
        ("[a](other.md#twice) [b](other.md#twice-1) [c](https://example.com/a.md#b)", []),
        ("`[a](gone.md)`\n\n```text\n[b](gone.md)\n```", []),
        ("[a\nwrapped link](gone.md)", ["gone.md"]),
        ("[a](other.md#gone) [b](#gone)", ["other.md#gone", "#gone"]),
        ("[a](other.md#twice-2) [b](other.md#comment)", ["other.md#twice-2", "other.md#comment"]),
        ("| A |\n| --- |\n| [![a](gone.svg)](gone.md) |", ["gone.md", "gone.svg"]),
        ('<img src="gone.svg">', ["gone.svg"]),
        ("[a][b] [c][d]\n\n[b]: gone.md", ["gone.md", "[c][d]"]),
    ],
)
def test_only_links_without_a_target_are_reported(
    text: str, broken: list[str], tmp_path: Path
) -> None:
    other = "# The `--root` option\n## Twice\n## Twice\n```sh\n# comment\n```\n"
    (tmp_path / "other.md").write_text(other, encoding="utf-8")
    (tmp_path / "page.md").write_text(f"# Top\n\n{text}\n", encoding="utf-8")

    assert broken_links(tmp_path / "page.md") == broken


def addresses(file: Path) -> Iterator[str]:
    """Yield the addresses of guides in a file, except for the made-up paths in doctests."""
    for line in file.read_text(encoding="utf-8", errors="replace").splitlines():
        if not line.lstrip().startswith(">>>"):
            yield from ADDRESS.findall(line)


def broken_links(page: Path) -> list[str]:
    """Return the links of a page that lead nowhere."""
    broken: list[str] = []
    for token in with_children(parse(page)):
        broken.extend(link for link in links(token) if not has_target(link, page))
        if token.type == "text":
            broken.extend(UNDEFINED_REFERENCE.findall(token.content))
    return broken


def links(token: Token) -> list[str]:
    """Return the targets of a link, an image or a piece of HTML."""
    if token.type in ("html_block", "html_inline"):
        return HTML_TARGET.findall(token.content)
    return [str(token.attrs[name]) for name in ("href", "src") if name in token.attrs]


def has_target(link: str, page: Path) -> bool:
    """Return whether the file that a link on this page names exists, and has its heading."""
    url = urlsplit(link)
    if url.scheme:
        return True
    target = (page.parent / unquote(url.path)).resolve() if url.path else page
    if target in GROUP_ANCHORS:
        return not url.fragment or url.fragment in GROUP_ANCHORS[target]
    if not url.fragment:
        return target.exists()
    return target.is_file() and unquote(url.fragment) in sections(target)


def sections(page: Path) -> dict[str, str]:
    """Return the text below each heading, by the anchor that GitHub and the site give it."""
    tokens = parse(page)
    found = {}
    uses: Counter[str] = Counter()
    for index, token in enumerate(tokens):
        if token.type != "heading_open":
            continue
        parts = tokens[index + 1].children or []
        title = "".join(part.content for part in parts if part.type in ("text", "code_inline"))
        anchor = re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-")
        unique = f"{anchor}-{uses[anchor]}" if uses[anchor] else anchor
        found[unique] = section_text(tokens[index + 1 :], token.tag)
        uses[anchor] += 1
    return found


def section_text(tokens: list[Token], level: str) -> str:
    """Return the text up to the next heading of at least this level, such as "h2"."""
    texts = []
    for token in tokens:
        if token.type == "heading_open" and token.tag <= level:
            break
        texts.append(token.content)
    return "\n".join(texts)


@cache
def parse(page: Path) -> list[Token]:
    """Return the blocks of a page."""
    return MarkdownIt().enable("table").parse(page.read_text(encoding="utf-8"))


def with_children(tokens: list[Token]) -> Iterator[Token]:
    """Yield each token, followed by those inside it."""
    for token in tokens:
        yield token
        yield from with_children(token.children or [])
