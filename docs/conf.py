"""Sphinx configuration for the site and the man pages. Build them with `make docs`."""

import re
import shutil
from enum import Enum
from importlib import import_module
from pathlib import Path
from typing import Any

import click

from hack.public_api import CORE_FUNCTIONS, PUBLIC_MODULES, public_constructor, public_members
from memqos import __version__
from memqos.adapters.package_data import outcome_pages
from memqos.reporting.rules.catalog import RULE_GROUPS
from memqos_cli.main import COMMANDS, cli


HERE = Path(__file__).parent
GENERATED = HERE / "generated"
ROOT_PAGES = ("CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md")

project = "memqos"
version = release = __version__
copyright = "the memqos authors"  # noqa: A001  # Sphinx requires this name.
extensions = ["myst_parser", "sphinx.ext.autodoc", "sphinx.ext.napoleon", "sphinx_copybutton"]
smartquotes = False  # Keep "--" in option names.
html_theme = "furo"
html_title = "memqos"
pygments_dark_style = "a11y-dark"  # The theme's default makes module names look like links.
html_static_path = ["static"]
html_css_files = ["wide.css"]
man_pages = [
    (f"generated/commands/{name}", f"memqos-{name}", summary, [], 1)
    for name, summary in COMMANDS.items()
]
myst_heading_anchors = 4
suppress_warnings = ["misc.highlighting_failure"]
copybutton_prompt_text = "$ "
copybutton_line_continuation_character = "\\"
default_role = "literal"
add_module_names = False
maximum_signature_line_length = 80
python_use_unqualified_type_names = True
toc_object_entries_show_parents = "hide"
napoleon_numpy_docstring = False
napoleon_use_ivar = True


def write_commands(directory: Path) -> None:
    """Write a page with the help of each command."""
    directory.mkdir(parents=True)
    context = click.Context(cli, info_name="memqos", **cli.context_settings)
    for name in COMMANDS:
        command = cli.get_command(context, name)
        assert command is not None  # noqa: S101  # The names come from the CLI itself.
        # Leave space for the indentation of a man page.
        text = command.get_help(click.Context(command, context, name, terminal_width=72))
        (directory / f"{name}.md").write_text(f"# {name}\n\n```text\n{text}\n```\n")


def write_rules(directory: Path) -> None:
    """Write a page for each group of rules, and for each family of other codes."""
    directory.mkdir(parents=True)
    for page, markdown in outcome_pages().items():
        (directory / f"{page}.md").write_text(markdown, encoding="utf-8")
    for group in RULE_GROUPS:
        sections = [f"# {group.title}\n\n{group.introduction}\n"]
        for rule in group:
            source = f"<{rule.source}>" if rule.source.startswith("https://") else rule.source
            sections.append(
                f"## {rule.code}\n\n{rule.summary}\n\n- Severity: {rule.severity}\n"
                f"- Cause: {rule.cause}\n- Fix: {rule.fix_with_cautions}\n"
                f"- Example: {rule.example}\n- Correction: {rule.correction}\n- Source: {source}\n"
            )
        (directory / f"{group.page}.md").write_text("\n".join(sections))


def write_root_pages(directory: Path) -> None:
    """Copy the pages in the repository's root, and adjust their links."""
    for name in ROOT_PAGES:
        text = (HERE.parent / name).read_text(encoding="utf-8")
        text = text.replace("](docs/", "](../").replace("](README.md", "](../index.md")
        text = re.sub(r"\]\((?=(?:examples|memqos|tests)/)", "](../../", text)
        (directory / name).write_text(text, encoding="utf-8")


def write_api(directory: Path) -> None:
    """Write an autodoc page for each public module."""
    directory.mkdir(parents=True)
    for name in PUBLIC_MODULES:
        module = import_module(name)
        # A name can have only one link target, and `memqos` also exports those of the core.
        options = "\n   :no-index:" if name == "memqos.core" else ""
        core = [member for member in CORE_FUNCTIONS if member in module.__all__]
        functions = []
        classes = []
        for member in dict.fromkeys([*core, *module.__all__]):
            value = getattr(module, member)
            if isinstance(value, type):
                classes.append(f".. autoclass:: {member}{options}{class_options(value)}")
            elif callable(value):
                functions.append(f".. autofunction:: {member}{options}")
        header = f"{name}\n{'=' * len(name)}\n\n.. automodule:: {name}"
        (directory / f"{name}.rst").write_text("\n\n".join([header, *functions, *classes]))


def class_options(cls: type) -> str:
    """Return the autodoc options that add the public members which the docstring does not list."""
    values = [item.name for item in cls] if issubclass(cls, Enum) else []
    others = [name for name in public_members(cls) if f"  {name}: " not in (cls.__doc__ or "")]
    members = ", ".join([*values, *others])
    return f"\n   :members: {members}\n   :undoc-members:" if members else ""


def hide_constructor(_app: Any, _kind: str, _name: str, value: Any, *arguments: Any) -> Any:
    """Show the arguments of a class only if they are public."""
    _options, signature, _returns = arguments
    if not isinstance(value, type) or not signature:
        return None
    return str(public_constructor(value) or "").replace("=NOTHING", "=..."), None


def hide_attributes(_app: Any, _kind: str, _name: str, value: Any, *arguments: Any) -> None:
    """Remove the attributes that are not public, after napoleon has converted a docstring."""
    if isinstance(value, type) and not issubclass(value, Enum):
        lines = arguments[-1]
        lines[:] = re.sub(
            r":ivar (\S+):.*\n(?: .*\n)*",
            lambda match: match[0] if match[1] in public_members(value) else "",
            "\n".join(lines),
        ).split("\n")


def keep_summary_intact(_app: Any, kind: str, *arguments: Any) -> None:
    """Prevent napoleon from reading the text before a colon as the type of a property."""
    lines = arguments[-1]
    if kind in ("property", "attribute") and lines:
        lines[0] = f": {lines[0]}"


def start_with_readme(_app: Any, name: str, source: list[str]) -> None:
    """Make the README the first page of the site, with links that start in docs/."""
    if name == "index":
        text = (HERE.parent / "README.md").read_text(encoding="utf-8")
        text = text.replace("[Examples](examples/README.md)", "`examples/README.md`")
        text = re.sub(r"\]\((?!docs/|https:|#)", "](../", text).replace("](docs/", "](")
        source[0] = f"{text}\n{source[0]}"


def link_root_pages(_app: Any, name: str, source: list[str]) -> None:
    """Point the links to pages in the repository's root at their copies."""
    if not name.startswith("generated/"):
        for page in ROOT_PAGES:
            source[0] = source[0].replace(f"](../{page}", f"](generated/{page}")
        source[0] = source[0].replace("](../README.md", "](index.md")


def link_details(_app: Any, name: str, source: list[str]) -> None:
    """Link each Python name, rule and command to its details. Sphinx checks the targets."""
    if name == "api":
        # Capture the qualified name and any parameters:
        # [`memqos.parse_iomem(text)`](../memqos/core/iomem.py)
        row = r"\[`([\w.]+)([^`]*)`\]\(\S+\.py\)"
        source[0] = re.sub(row, r"[`\1\2`](#\1)", source[0])
    elif name == "codes":
        for group in RULE_GROUPS:
            for rule in group:
                link = f"[`{rule.code}`](generated/codes/{group.page}.md#{rule.code})"
                source[0] = source[0].replace(f"\n| `{rule.code}` |", f"\n| {link} |")
    elif name == "commands":
        for command in COMMANDS:
            link = f"[`{command}`](generated/commands/{command}.md)"
            source[0] = source[0].replace(f"\n| `{command}` |", f"\n| {link} |")
    else:
        return
    if missed := re.search(r"^\| `.*|.*\.py\).*", source[0], re.MULTILINE):
        raise ValueError(f"{name}.md has a row without a link to its section: {missed[0]}")


def list_details(_app: Any, name: str, source: list[str]) -> None:
    """Add the pages that only the site has to the table that a clone has."""
    if name in ("api", "codes", "commands"):
        toctree = f"```{{toctree}}\n:maxdepth: 1\n:glob:\n\ngenerated/{name}/*\n```"
        source[0] += f"\n## Details\n\n{toctree}\n"


def setup(app: Any) -> None:
    """Register the Sphinx event handlers."""
    app.connect("autodoc-process-docstring", keep_summary_intact, priority=0)
    app.connect("autodoc-process-docstring", hide_attributes, priority=900)
    app.connect("autodoc-process-signature", hide_constructor)
    app.connect("source-read", start_with_readme)
    app.connect("source-read", link_root_pages)
    app.connect("source-read", link_details)
    app.connect("source-read", list_details)


shutil.rmtree(GENERATED, ignore_errors=True)
write_rules(GENERATED / "codes")
write_commands(GENERATED / "commands")
write_api(GENERATED / "api")
write_root_pages(GENERATED)
