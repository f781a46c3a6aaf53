"""Command help that lists options in groups."""

from __future__ import annotations

from typing import Final

import click


CONTEXT_SETTINGS: Final = {"help_option_names": ["-h", "--help"]}

#: The long option names in each group, in display order. All others come first, under "Options".
OPTION_GROUPS: Final = {
    "Input": """
        filename root cgroup-root iomem machine-info before after exclude allow-empty validate
        max-size max-samples
    """,
    "Selection": "node pod container pid selector field-selector",
    "Node": "node-file capacity kernel page-size cgroup-version memory-recursiveprot",
    "Kubelet": """
        kubelet-config kubelet-version cgroup-driver memory-manager-policy reserved-memory
        system-reserved kube-reserved eviction-hard feature-gates drift-tolerance
    """,
    "OOM policy": "config config-patch talos-version trigger ranking strict-class-order",
    "Cgroup layout": "layout runtime-cgroup system-cgroup sum-children",
    "Safeguard": """
        skip-static-pods skip-unpopulated skip-unknown-limit protect-uid protect-self
        unless-available
    """,
    "Prometheus": "prometheus query bearer-token-file",
    "Finding": "fail-on fail-on-unknown-kinds baseline write-baseline no-ignores",
    "Output": "output plot textfile listen metrics record record-size actions source-dir",
    "General": "quiet verbose isolated cache-dir no-cache debug help",
}
_HEADINGS: Final = {
    f"--{name}": f"{group} options"
    for group, names in OPTION_GROUPS.items()
    for name in names.split()
}
_MAX_NAME_WIDTH: Final = 24


class GroupedCommand(click.Command):
    """A command whose help lists its options under the headings in `OPTION_GROUPS`."""

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write one section for each group that has options."""
        sections: dict[str, list[tuple[str, str]]] = {
            heading: [] for heading in ("Options", *_HEADINGS.values())
        }
        for param in self.get_params(ctx):
            if isinstance(param, click.Option) and (record := param.get_help_record(ctx)):
                names, description = record
                heading = _HEADINGS.get(max(param.opts, key=len), "Options")
                sections[heading].append((names.ljust(_MAX_NAME_WIDTH), description))
        for heading, rows in sections.items():
            if rows:
                with formatter.section(heading):
                    formatter.write_dl(rows, col_max=_MAX_NAME_WIDTH)
