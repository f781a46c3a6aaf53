"""Find the line that sets one of kubelet's settings, in a file of any format."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from memqos.kubelet.sources.flags.conversion import flag_name


_OTHER_COMPONENT = r"(?:kube-?)?(?:api-?server|(?:cloud-)?controller-?manager|scheduler|proxy)"
#: A key such as "apiServer:" or "kube-proxy-arg:", and the entries and comments below it.
_OTHER_SECTION = re.compile(
    rf"""(?mi)^( *)"?{_OTHER_COMPONENT}(?:-arg\+?)?"?:.*(?:\n(?:\1(?: |- ).*|\r?$|#.*))*"""
)
#: The kind of a document such as Talos' KubeAPIServerConfig or kubeadm's KubeProxyConfiguration.
_OTHER_KIND = re.compile(rf"(?mi)^kind: {_OTHER_COMPONENT}Config")


def find_last_flag(field: str, texts: Mapping[str, str]) -> tuple[str, int] | None:
    """Find the kubelet flag that corresponds to the configuration field `field`.

    Return the file and line of the flag's last occurrence, or None if the flag is not found.

    `texts` holds the text of each file, keyed by file name.
    """
    flag = flag_name(field)
    if flag is None:
        return None
    # This matches "--reserved-cpus", "name: reserved-cpus", "reserved-cpus=" and "reserved-cpus:".
    # The bare name is not enough: system-reserved is also a value of enforceNodeAllocatable.
    return _find_last(rf"""(?:--|name: ["']?){flag}(?![\w-])|\b{flag}["']? ?[:=]""", texts)


def find_last_key(key: str, texts: Mapping[str, str]) -> tuple[str, int] | None:
    """Return the file and line where `key` is last set, or None if it is never set.

    `texts` holds the text of each configuration file, keyed by file name.
    """
    # This matches the start of 'kubeReserved: {}' in YAML, or '"kubeReserved": {}' in JSON.
    return _find_last(rf"""\b{re.escape(key)}["']?[:= ]""", texts)


def _find_last(pattern: str, texts: Mapping[str, str]) -> tuple[str, int] | None:
    search = re.compile(pattern).search
    locations = [
        (name, number)
        for name, text in texts.items()
        for number, line in enumerate(_kubelet_lines(text), start=1)
        if search(line.partition("#")[0])
    ]
    return locations[-1] if locations else None


def _kubelet_lines(text: str) -> Iterator[str]:
    """Yield each line of a file, but an empty one for each that configures another component.

    A file for a whole cluster often sets the same feature gate for the API server. If a finding
    pointed there, the edit would leave kubelet unable to start.
    """
    for document in re.split(r"\n(?=---)", text):
        if _OTHER_KIND.search(document):
            yield from _blank(document).split("\n")
        else:
            yield from _OTHER_SECTION.sub(lambda match: _blank(match[0]), document).split("\n")


def _blank(text: str) -> str:
    return "\n" * text.count("\n")
