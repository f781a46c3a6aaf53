"""What sets up a node and has kubelet's configuration in it: systemd units, and user data.

User data is what a cloud gives a machine at its first boot: a MIME message, a script, cloud-init's
``#cloud-config``, or Ignition.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from memqos._util import parse_int
from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.api_fields import knows_any
from memqos.formats.compression import GZIP, unpack
from memqos.kubelet.flags import LONGEST_COMMAND, split_words


_UNIT: Final = r"(?m)^[ \t]*(?:ExecStart|Environment)="
_SETTING: Final = r"(?m)^[ \t]*(ExecStart|Environment|EnvironmentFile)=(.*)$"
#: where a text begins in a YAML document, which may write a unit among other files
_TEXT_IN_YAML: Final = r"(?m)^[ \t-]*\w[\w-]*:[ \t]*[|>]"
_VARIABLE: Final = r"\$\{(\w+)\}|\$(\w+)"
_ASSIGNMENT: Final = r"(?m)^[ \t]*(\w+)=(.*)$"
_MIME: Final = r"(?i)(?:MIME-Version|Content-Type):"
_HERE: Final = r"(?<!<)<<-?[ \t]*[\"'\\]?(\w+)"
#: what stands around the values of a ConfigMap that kubectl describes
_DESCRIBED: Final = r"(?m)^(?:Data\n====|[\w.-]+:\n----|BinaryData\n====|Events: .*)$"
_SETTINGS: Final = r"(?m)^[ \t]*\[settings\.kubernetes[.\]]"
_MAX_BYTES: Final = 1 << 20


class UnitCommand(NamedTuple):
    """What a systemd unit starts.

    Attributes:
        text: the command line, its variables put in; of a drop-in without one, the variables.
        environment_files: files with more variables.
        unset: what was left out of the command, as it has variables that are not known.
    """

    text: str
    environment_files: tuple[str, ...]
    unset: tuple[str, ...] = ()


def read_unit(text: str, environment: str | None = None) -> UnitCommand | None:
    """Read a systemd unit with its drop-ins, as ``systemctl cat kubelet`` prints them.

    Source: systemd.service(5). An empty value takes back what was set before.

    Args:
        text: the unit.
        environment: what its environment files say; it counts more than the unit's own variables.
            None: they are not known, and what needs them is left out.

    Returns:
        The last command, None if the text is no unit.

    Raises:
        InputError: a quotation mark has no partner.
    """
    if re.search(_UNIT, text) is None or re.search(_TEXT_IN_YAML, text):
        return None
    variables: dict[str, str] = {}
    files: list[str] = []
    command: list[str] = []
    for name, value in re.findall(_SETTING, re.sub(r"\\\n\s*", " ", text)):
        words = _split(value)
        if name == "ExecStart":
            command = words
        elif not words:
            (files if name == "EnvironmentFile" else variables).clear()
        elif name == "EnvironmentFile":
            files.append(words[0].removeprefix("-"))
        else:
            pairs = (word.partition("=") for word in words)
            variables.update((key, text) for key, _, text in pairs)
    for name, value in re.findall(_ASSIGNMENT, (environment or "").replace("\\\n", " ")):
        variables[name] = value.strip().strip("\"'")
    if not command:
        return UnitCommand(" ".join(variables.values()), tuple(files))

    left = LONGEST_COMMAND

    def put_in(match: re.Match[str]) -> str:
        nonlocal left
        text = variables.get(match[1] or match[2], "")
        left -= len(text)
        if left < 0:
            raise InputError(f"a command line of more than {LONGEST_COMMAND} characters")
        return text

    expanded: list[str] = []
    unset: list[str] = []
    for word in command:
        put = re.sub(_VARIABLE, put_in, word)
        if re.fullmatch(r"\$\w+", word):  # it becomes several words, or none
            expanded += _split(put)
        elif environment is None and any(
            (hit[1] or hit[2]) not in variables for hit in re.finditer(_VARIABLE, word)
        ):
            unset.append(word)
        else:
            expanded.append(put)
    return UnitCommand(shlex.join(expanded), tuple(files), tuple(unset))


def _split(value: str) -> list[str]:
    try:
        return split_words(value)
    except ValueError as error:
        raise InputError(f"{value.strip()[:60]!r}: {str(error).lower()}") from None


def split_texts(text: str) -> list[str] | None:
    """Take texts out of a MIME message, a script that writes files, or a described ConfigMap.

    None for anything else.
    """
    if re.match(_MIME, text):
        from email import message_from_string  # slow to import, and rarely needed

        parts = [part for part in message_from_string(text).walk() if not part.is_multipart()]
        octets = [part.get_payload(decode=True) for part in parts]
        return [item.decode("utf-8", "replace") for item in octets if isinstance(item, bytes)]
    is_script = re.match("#!", text) or not re.search(_TEXT_IN_YAML, text)
    if is_script and re.search(rf"(?m)^[^:{{\n]*{_HERE}", text):
        return _here_documents(text)
    if "\nData\n====\n" in text:
        return re.split(_DESCRIBED, text)
    return None


def read_bottlerocket(text: str) -> dict[str, Any] | None:
    """Read Bottlerocket's settings of kubelet, which are in TOML; None for anything else.

    Source: settings.kubernetes in Bottlerocket's documentation.

    Returns:
        Fields as a KubeletConfiguration has them; Bottlerocket's own are left out.

    Raises:
        InputError: they are not TOML, or Python is too old to read it.
    """
    if re.search(_SETTINGS, text) is None or re.search(_TEXT_IN_YAML, text):
        return None
    try:
        import tomllib  # novm
    except ImportError:
        raise InputError("settings of Bottlerocket: Python 3.11 or newer reads them") from None
    try:
        data = tomllib.loads(text)
    except (tomllib.TOMLDecodeError, RecursionError) as error:
        raise InputError(f"not TOML: {error}") from None
    for name in ("settings", "kubernetes"):
        data = dict(fields.mapping(data.get(name), f"$.{name}"))
    config = {re.sub("-([a-z])", lambda hit: hit[1].upper(), key): data[key] for key in data}
    path = "$.settings.kubernetes.memory-manager-reserved-memory"
    nodes = fields.mapping(config.pop("memoryManagerReservedMemory", None), path)
    if nodes:
        config["reservedMemory"] = []
    for node, amounts in nodes.items():
        limits = dict(fields.mapping(amounts, fields.member(path, node)))
        if limits.pop("enabled", True):
            number = parse_int(node) if re.fullmatch("[0-9]{1,9}", node) else node
            config["reservedMemory"].append({"numaNode": number, "limits": limits})
    if "memorySwapBehavior" in config:
        config["memorySwap"] = {"swapBehavior": config["memorySwapBehavior"]}
    return {
        name: config[name] for name in config if knows_any("KubeletConfiguration", {name: None})
    }


def _here_documents(text: str) -> list[str]:
    """Take the texts that a script writes into files out of it; the script itself is the first."""
    parts: list[list[str]] = [[]]
    end = ""
    for line in text.splitlines():
        if end and line.strip() == end:
            end = ""
        elif end:
            parts[-1].append(line)
        else:
            parts[0].append(line)
            if match := re.search(_HERE, line):
                end = match[1]
                parts.append([])
    return ["\n".join(part) for part in parts]


def written_texts(data: Any) -> Iterator[str]:
    """Yield the contents of the files and units that cloud-init, Ignition or Butane writes."""
    inner = data if isinstance(data, list) else []
    if isinstance(data, dict):
        inner = list(data.values())
        text = data.get("content", data.get("contents", data.get("inline")))
        url = data.get("source")
        if isinstance(text, str):
            yield _unpack(text) if "b64" in str(data.get("encoding")) else text
        elif isinstance(url, str) and url.startswith("data:"):
            head, _, body = url.partition(",")
            yield _unpack(body) if head.endswith(";base64") else _unquote(body)
    for item in inner:
        yield from written_texts(item)


def _unpack(text: str) -> str:
    """Decode base64, and gzip in it."""
    from base64 import b64decode

    try:
        octets = b64decode(text)
        if octets.startswith(GZIP):
            octets = unpack(octets, _MAX_BYTES)
    except (ValueError, InputError) as problem:
        raise InputError(f"{text[:40]!r} cannot be unpacked: {problem}") from None
    return octets.decode("utf-8", "replace")


def _unquote(text: str) -> str:
    """Decode a data URL, in which ``%0A`` is a new line."""
    octets = re.sub(
        rb"%([0-9a-fA-F]{2})", lambda hit: bytes([parse_int(hit[1], 16)]), text.encode()
    )
    return octets.decode("utf-8", "replace")
