"""Sphinx makes the site and the man pages of this folder: `make docs`."""

import shutil
from pathlib import Path
from typing import Any

import click

from memqos import __version__
from memqos_cli.main import COMMAND_GROUPS, COMMANDS, cli


HERE = Path(__file__).parent
GENERATED = HERE / "generated"

project = "memqos"
version = release = __version__
copyright = "the memqos authors"  # noqa: A001  # Sphinx' name for it
extensions = ["myst_parser", "sphinx_copybutton"]
smartquotes = False  # they make a dash of the "--" of an option
html_theme = "furo"
html_title = "memqos"
html_use_index = False  # it would be empty
pygments_dark_style = "a11y-dark"  # the theme's own underlines modules, as if they were links
html_static_path = ["static"]
html_css_files = ["wide.css"]
man_pages = [
    (f"generated/commands/{name}", f"memqos-{name}", text, [], 1)
    for name, text in COMMANDS.items()
]
myst_heading_anchors = 3
# Links that lead out of this folder are for readers of the repository; a test follows them.
suppress_warnings = ["myst.xref_missing", "misc.highlighting_failure"]
# Prompts are not copied, and neither is output.
copybutton_prompt_text = r"[$#] "
copybutton_prompt_is_regexp = True


def write_commands(folder: Path) -> None:
    """Write a page for each command, with the text of its help, and a list of them by job.

    A man page indents the text by 10 columns, and a terminal may have 80.
    """
    folder.mkdir(parents=True)
    context = click.Context(cli, info_name="memqos")
    for name in COMMANDS:
        command = cli.get_command(context, name)
        assert command is not None  # noqa: S101  # the list is that of the group
        text = command.get_help(click.Context(command, context, name, terminal_width=72))
        (folder / f"{name}.md").write_text(f"# {name}\n\n```text\n{text}\n```\n")
    lines = []
    for job, commands in COMMAND_GROUPS.items():
        lines += ["", f"## {job}", ""]
        lines += [
            f"- [{name}](generated/commands/{name}.md): {commands[name]}" for name in commands
        ]
    (folder.parent / "jobs.txt").write_text("\n".join(lines))


def drop_links_out(_app: Any, doctree: Any, _name: str) -> None:
    """Leave the text of links to what is not on the site."""
    for node in list(doctree.findall(lambda node: node.tagname == "reference")):
        if str(node.get("refid", "")).startswith("../"):
            node.replace_self(node.children)


def setup(app: Any) -> None:
    """Be called by Sphinx."""
    app.connect("doctree-resolved", drop_links_out)


shutil.rmtree(GENERATED, ignore_errors=True)
shutil.copytree(HERE.parent / "memqos" / "codes", GENERATED / "codes")
write_commands(GENERATED / "commands")
