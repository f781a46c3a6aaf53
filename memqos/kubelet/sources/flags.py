"""Parse kubelet's command line, and convert its flags to KubeletConfiguration fields.

Source: ``kubelet --help`` and AddKubeletConfigFlags in cmd/kubelet/app/options/options.go.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from memqos.base._util import parse_int
from memqos.base.quantity import parse_exact_quantity
from memqos.base.versions import REMOVED_FLAGS
from memqos.base.wording import nearest
from memqos.errors import InputError, UnrenderedError
from memqos.formats.api_fields import has_known_field
from memqos.formats.fields import is_field_name, is_template, require_literal
from memqos.kubelet.config import FIELDS, eviction_threshold_bytes
from memqos.kubelet.sources.field_names import flag_spelling, spelled_field


#: The values of each flag, by its name without the dashes.
Flags = Mapping[str, list[str]]

DEFAULT_ROOT_DIR: Final = "/var/lib/kubelet"
PATH_FLAGS: Final = ("config", "config-dir", "root-dir")
_BOOLEANS: Final = {
    **dict.fromkeys(("1", "t", "T", "true", "TRUE", "True"), True),
    **dict.fromkeys(("0", "f", "F", "false", "FALSE", "False"), False),
}
_MAX_INT32: Final = 2**31 - 1
#: The Linux limit for one argument. Real kubelet command lines have a few kilobytes.
MAX_COMMAND_LENGTH: Final = 128 * 1024
#: A piece of a word. Substitutions stay in one piece, even if they contain spaces.
_PIECE: Final = r"""(?x:
    '(?P<single>[^']*)' | "(?P<double>(?:[^"\\]|\\[\s\S])*)" | \\(?P<escaped>[\s\S])
    | \{\{[^{}\n]*\}\} | \$\([^()\n]*\) | [^\s'"\\]
)"""
#: Flags that never take the next word as their value.
_BOOLEAN_FLAG: Final = (
    r"(?:enable|fail|rotate)-.*|anonymous-auth|authentication-token-webhook|cgroups-per-qos"
    r"|contention-profiling|cpu-cfs-quota|exit-on-lock-contention|kernel-memcg-notification"
    r"|experimental-allocatable-ignore-eviction|local-storage-capacity-isolation|runonce"
    r"|make-iptables-util-chains|protect-kernel-defaults|register-node|register-schedulable"
    r"|seccomp-default|serialize-image-pulls|(?:also)?logtostderr"
)


class FlagError(InputError):
    """kubelet has no such flag, or rejects its value."""


def _boolean(text: str) -> bool:
    if text not in _BOOLEANS:
        raise InputError("the value must be true or false")
    return _BOOLEANS[text]


def _list(text: str) -> list[str]:
    return text.split(",") if text else []


def _pairs(text: str, form: str, separator: str = "=") -> dict[str, str]:
    pairs: dict[str, str] = {}
    for item in filter(None, text.split(",")):  # kubelet skips empty items
        name, has_separator, value = item.partition(separator)
        if not has_separator or not name.strip():
            raise InputError(f"an item is not of the form {form}")
        pairs[name.strip()] = value.strip()
    return pairs


def _options(text: str) -> dict[str, str]:
    return _pairs(text, "OPTION=VALUE")


def _single_option(text: str) -> dict[str, str]:
    """Parse a flag that kubelet does not split at commas, and that cannot be empty."""
    if not text or "," in text:
        raise InputError("the value must be one OPTION=VALUE. Repeat the flag for each option")
    return _options(text)


def _resources(text: str) -> dict[str, str]:
    amounts = _pairs(text, "RESOURCE=QUANTITY")
    for amount in amounts.values():
        parse_exact_quantity(amount)
    return amounts


def _thresholds(text: str) -> dict[str, str]:
    thresholds = _pairs(text, "SIGNAL<THRESHOLD", "<")
    eviction_threshold_bytes(thresholds.get("memory.available"), 0)
    return thresholds


def _gates(text: str) -> dict[str, bool]:
    gates = _pairs(text, "GATE=true|false")
    for name, value in gates.items():
        if value not in _BOOLEANS:
            raise InputError(f"{name} must be true or false")
    return {name: _BOOLEANS[value] for name, value in gates.items()}


def _reservations(text: str) -> list[dict[str, Any]]:
    """Parse the value of kubelet's ``--reserved-memory`` flag.

    An entry looks like ``0:memory=1Gi,hugepages-1Gi=2Gi``. Semicolons separate the entries of
    different NUMA nodes.
    """
    reservations = []
    for part in text.split(";") if text else ():
        node, colon, limits = part.partition(":")
        form = "NODE:RESOURCE=QUANTITY[,…]"
        if not colon or not re.fullmatch("[0-9]{1,10}", node) or parse_int(node) > _MAX_INT32:
            raise InputError(f"an item is not of the form {form}")
        if re.search(r",[0-9]+:", limits):
            raise InputError(
                "kubelet rejects ',' between NUMA nodes. Repeat the flag for each one, or use ';'"
            )
        amounts: dict[str, str] = {}
        for limit in limits.split(","):
            name, equals, amount = limit.partition("=")
            if not equals or not name:
                raise InputError(f"an item is not of the form {form}")
            parse_exact_quantity(amount)
            amounts[name] = amount
        reservations.append({"numaNode": parse_int(node), "limits": amounts})
    return reservations


#: The field that each flag sets, and the parser for its value.
FLAGS: Final[Mapping[str, tuple[str, Callable[[str], Any]]]] = {
    "cgroup-driver": ("cgroupDriver", str),
    "cgroup-root": ("cgroupRoot", str),
    "cgroups-per-qos": ("cgroupsPerQOS", _boolean),
    "cpu-manager-policy": ("cpuManagerPolicy", str),
    "cpu-manager-policy-options": ("cpuManagerPolicyOptions", _single_option),
    "enforce-node-allocatable": ("enforceNodeAllocatable", _list),
    "eviction-hard": ("evictionHard", _thresholds),
    "eviction-minimum-reclaim": ("evictionMinimumReclaim", _options),
    "eviction-soft": ("evictionSoft", _thresholds),
    "eviction-soft-grace-period": ("evictionSoftGracePeriod", _options),
    "fail-cgroupv1": ("failCgroupV1", _boolean),
    "fail-swap-on": ("failSwapOn", _boolean),
    "feature-gates": ("featureGates", _gates),
    "kube-reserved": ("kubeReserved", _resources),
    "kube-reserved-cgroup": ("kubeReservedCgroup", str),
    "memory-manager-policy": ("memoryManagerPolicy", str),
    "qos-reserved": ("qosReserved", _options),
    "reserved-cpus": ("reservedSystemCPUs", str),
    "reserved-memory": ("reservedMemory", _reservations),
    "system-reserved": ("systemReserved", _resources),
    "system-reserved-cgroup": ("systemReservedCgroup", str),
    "topology-manager-policy": ("topologyManagerPolicy", str),
    "topology-manager-policy-options": ("topologyManagerPolicyOptions", _options),
    "topology-manager-scope": ("topologyManagerScope", str),
}

_FORMS: Final[Mapping[Callable[[str], Any], str]] = {
    _boolean: "true|false",
    _gates: "GATE=true,GATE=false",
    _options: "KEY=VALUE,KEY=VALUE",
    _reservations: "0:memory=1Gi;1:memory=1Gi",
    _resources: "cpu=500m,memory=1Gi",
    _single_option: "KEY=VALUE, and repeat the flag for each option",
    _thresholds: "memory.available<100Mi,nodefs.available<10%",
}

#: The fields that memqos uses and that have no flag, by the name that such a flag would have.
CONFIG_ONLY_FIELDS: Final[Mapping[str, str]] = {
    flag_spelling(field): field
    for field in FIELDS
    if spelled_field(field) and flag_spelling(field) not in FLAGS
}


def split_words(text: str) -> list[str]:
    """Split text at unquoted whitespace and remove the quotes. Nothing is expanded.

    Raises:
        InputError: The text is too long for a command line, or a quote is not closed.
    """
    return [_unquote(token) for token in _tokens(text) if token not in ("\n", "\\\n")]


def split_command(text: str) -> list[str]:
    """Split one shell command into words.

    The lines after the command may contain only comments or additional flags.

    Raises:
        InputError: There are several commands, or `split_words` would fail.
    """
    words: list[str] = []
    previous = ""
    for token in _tokens(text, comments=True):
        if token.startswith("#"):
            if previous == "\\\n":
                raise InputError("a comment interrupts the command line")
        elif token not in ("\n", "\\\n"):
            word = _unquote(token)
            starts_command = bool(words) and previous == "\n" and not word.startswith("-")
            if starts_command or _has_shell_operator(token):
                raise InputError(
                    "the file has several commands, but shell scripts are not supported"
                )
            words.append(word)
        previous = token
    return words


def _has_shell_operator(token: str) -> bool:
    """Return whether a word contains an unquoted ``|``, ``&`` or ``;``.

    The ``;`` that separates NUMA nodes in --reserved-memory does not count.
    """
    operator = re.compile(r"[|&]|;(?![0-9]+:)")
    return any(operator.match(token, piece.start()) for piece in re.finditer(_PIECE, token))


def _tokens(text: str, *, comments: bool = False) -> Iterator[str]:
    """Split shell text into words, line breaks, continuations and comments. Keep quotes."""
    text = text.strip()
    if len(text) > MAX_COMMAND_LENGTH:
        raise InputError(f"the command line exceeds {MAX_COMMAND_LENGTH} characters")
    comment = "#.*|" if comments else ""
    for match in re.finditer(rf"{comment}\\?\n|{_PIECE}+|['\"]", text):
        if match[0] in ("'", '"'):
            raise InputError("a quoted value has no closing quotation mark")
        yield match[0]


def _unquote(word: str) -> str:
    def content(piece: re.Match[str]) -> str:
        if piece["single"] is not None:
            return piece["single"]
        if piece["double"] is not None:
            return re.sub(r'\\(?:\n|(["\\$`]))', r"\1", piece["double"])
        return piece["escaped"].strip("\n") if piece["escaped"] else piece[0]

    return re.sub(_PIECE, content, word)


def split_flags(text: str) -> dict[str, list[str]]:
    """Return the flag values of a process, keyed by flag name without the leading dashes.

    The flags inside ``--kubelet-extra-args`` are included. Other arguments are skipped.

    Args:
        text: The content of ``/proc/PID/cmdline``, or a quoted command line.

    Raises:
        InputError: See `split_words`.
    """
    flags, _ = group_flags(text.split("\0") if "\0" in text else split_words(text))
    extra_flags, _ = group_flags(split_words(flags.get("kubelet-extra-args", [""])[-1]))
    return flags | extra_flags


def group_literal_flags(words: Sequence[str]) -> dict[str, list[str]]:
    """Return the values of each flag, keyed by flag name without the leading dashes.

    Raises:
        InputError: A word, such as a shell variable, is neither a flag nor a flag's value.
    """
    flags, operands = group_flags(words)
    require_literal([*operands, *flags])
    if any(operands) or any(re.search(r"\{%|%\{|&&|\|\||;$|^--$", word) for word in words):
        raise InputError("the arguments must be only flags, without shell or template syntax")
    return flags


def group_flags(words: Sequence[str]) -> tuple[dict[str, list[str]], dict[str, str]]:
    """Return the values of each flag, and for each remaining word, the flag that it follows."""
    flags: dict[str, list[str]] = {}
    operands = {}
    name = ""
    pending = ""  # the flag that the next word can be the value of
    for word in words:
        if word.startswith("-") and pending not in ("kubelet-arg", "kubelet-extra-args"):
            name, equals, value = word.lstrip("-").partition("=")
            name = name.replace("_", "-")
            is_switch = not equals and has_flag({name: ""}) and re.fullmatch(_BOOLEAN_FLAG, name)
            flags.setdefault(name, []).append("true" if is_switch else value)
            pending = "" if equals or is_switch else name
            continue
        # An unknown flag could be a switch, followed by a variable that holds more flags.
        takes_value = has_flag({pending: ""}) or pending in ("token", "server", "node-name")
        if takes_value or (pending and not is_template(word)):
            flags[pending][-1] = word
        else:
            operands[word] = name
        pending = ""
    return flags, operands


def config_paths(flags: Mapping[str, Sequence[str]]) -> tuple[str, ...]:
    """Return the paths in ``--config`` and ``--config-dir``."""
    paths = (path for name in ("config", "config-dir") for path in flags.get(name, ())[-1:])
    return tuple(filter(None, paths))


def root_dir_flag(flags: Mapping[str, Sequence[str]]) -> str | None:
    """Return the value of ``--root-dir``, or None if it is not set."""
    return flags["root-dir"][-1] if "root-dir" in flags else None


def file_has_settings(in_file: Mapping[str, object], given: Iterable[str]) -> bool:
    """Return whether to edit k3s's or RKE2's file. A second reserved-memory adds to the first."""
    return "reserved-memory" in in_file or (bool(in_file) and FLAGS.keys().isdisjoint(given))


def list_to_edit(lists: Mapping[str, list[str]]) -> str:
    """Return which of the files to edit whose lists k3s or RKE2 joins, in this order."""
    for names in ({"reserved-memory"}, set(FLAGS)):
        for file in reversed(list(lists)):
            if not names.isdisjoint(list_flags(lists[file])):
                return file
    return next(iter(lists))


def list_flags(value: object) -> dict[str, list[str]]:
    """Return the values of each flag in a cluster tool's list of kubelet arguments.

    Args:
        value: A mapping of names to values, a ``NAME=VALUE`` string, or a list. Each list item is
            either a ``NAME=VALUE`` string or an object with ``name`` and ``value``.
    """
    if isinstance(value, dict):
        value = [
            {"name": name, "value": text}
            for name, values in value.items()
            for text in (values if isinstance(values, list) else [values])
        ]
    elif not isinstance(value, list):
        value = [value] if value else []
    flags: dict[str, list[str]] = {}
    for item in value:
        if isinstance(item, dict):
            name, text = str(item.get("name")), str(item.get("value"))
        else:
            name, equals, text = str(item).partition("=")
            if not equals and re.fullmatch(_BOOLEAN_FLAG, name.removeprefix("--")):
                text = "true"
        flags.setdefault(name.removeprefix("--").replace("_", "-"), []).append(text)
    return flags


def has_flag(flags: Mapping[str, object]) -> bool:
    """Return whether any key is the name of a kubelet flag, without the dashes."""
    return not flags.keys().isdisjoint(FLAGS) or has_known_field("kubelet's other flags", flags)


def mistaken_field(name: str) -> str | None:
    """Return the path of the field that a name spells, unless kubelet has such a flag."""
    return None if has_flag({name: ""}) else spelled_field(name)


def how_to_set(path: str) -> str:
    """Say in a sentence, without its period, how to set a field that was mistaken for a flag."""
    flag = flag_spelling(path)
    if has_flag({flag: ""}) and flag not in REMOVED_FLAGS:
        return f"To set {path}, use the flag --{flag} instead"
    return f"Remove the flag, and set {path} in kubelet's configuration file instead"


def may_be_vendor_flag(name: str) -> bool:
    """Return whether a name is written like a flag, but is neither known nor a misspelling."""
    is_well_formed = is_field_name(name) and name.islower() and not is_template(name)
    return is_well_formed and not has_flag({name: ""}) and not similar_flag(name)


def similar_flag(name: str) -> str | None:
    """Return the flag of which a name is probably a misspelling, or None."""
    return nearest(name, FLAGS, 0.85)  # no other real flag is this similar


def parse_flags(flags: Mapping[str, Iterable[str]]) -> dict[str, Any]:
    """Convert memory-related flags to KubeletConfiguration fields, and skip the other flags.

    A repeated flag adds to a map or a list. For other types, the last value wins.

    Raises:
        InputError: A value is invalid, or kubelet has no such flag.
    """
    fields: dict[str, Any] = {}
    for name, values in flags.items():
        require_literal(name)
        if name and not is_field_name(name):
            start = re.split(r"[^\w-]", name.strip(" -"))[0]  # The rest can be a secret.
            problem = (
                f"--{start} is malformed"
                if has_flag({start: ""})
                else "a flag has an invalid name"
            )
            raise FlagError(f"{problem}. Write each flag as NAME=VALUE")
        if path := mistaken_field(name):
            raise FlagError(f"kubelet has no flag --{name}. {how_to_set(path)}")
        if name not in FLAGS:
            similar = similar_flag(name)
            if similar or not has_flag(flags):
                hint = f". Did you mean --{similar}?" if similar else ""
                raise FlagError(f"kubelet has no flag --{name}{hint}")
            continue
        try:
            fields |= parse_flag(name, values)
        except UnrenderedError as error:
            raise InputError(f"--{name}: {error.message}") from None
        except InputError as error:
            raise FlagError(f"--{name}: {error.message}") from None
    return fields


def parse_flag(name: str, values: Iterable[str]) -> dict[str, Any]:
    """Return the field that the values of one of `FLAGS` set; see `parse_flags`.

    Raises:
        InputError: A value is invalid.
    """
    target, parse = FLAGS[name]
    fields: dict[str, Any] = {}
    for text in values:
        require_literal(text)
        if has_joined_flags(text):  # They can hold a token, which no snapshot may record.
            raise InputError("the value contains another flag. Pass each as a separate argument")
        value = parse(text)
        previous = fields.get(target)
        if isinstance(value, dict) and previous:
            value = {**previous, **value}
        elif isinstance(value, list) and previous:
            value = [*previous, *value]
        fields[target] = value
    return fields


def has_joined_flags(text: str) -> bool:
    """Return whether an argument holds further flags, as systemd's unsplit ``${NAME}`` can."""
    return re.search(r"\s--\w", text) is not None


def flag_form(name: str) -> str:
    """Return an example of how to write a flag and its value."""
    form = _FORMS.get(FLAGS[name][1]) if name in FLAGS else None
    return f"--{name}={form or 'VALUE'}"


def flag_name(field: str) -> str | None:
    """Return the flag that sets a KubeletConfiguration field, or None if there is none."""
    return next((flag for flag, (name, _) in FLAGS.items() if name == field), None)


def accepts_empty_value(field: str) -> bool:
    """Return whether an empty flag resets a field. Otherwise, the flag must be removed."""
    return (field, _single_option) not in FLAGS.values()


def format_flag(field: str, value: Any) -> str:
    """Format a KubeletConfiguration field as a kubelet flag. None becomes an empty value."""
    if value is None:
        text = ""
    elif field == "reservedMemory":
        nodes = [(item["numaNode"], item["limits"].items()) for item in value]
        text = ";".join(f"{node}:{_format_pairs(limits, '=')}" for node, limits in nodes)
    elif isinstance(value, list):
        text = ",".join(value)
    elif isinstance(value, Mapping):
        sign = "<" if field in ("evictionHard", "evictionSoft") else "="
        text = _format_pairs(value.items(), sign)
    else:
        text = str(value).lower() if isinstance(value, bool) else value
    return f"{flag_name(field)}={text}"


def _format_pairs(items: Iterable[tuple[str, object]], sign: str) -> str:
    return ",".join(
        f"{key}{sign}{str(value).lower() if isinstance(value, bool) else value}"
        for key, value in items
    )


def node_name(flags: Mapping[str, list[str]], hostname: str) -> str | None:
    """Return the name that kubelet registers its Node with, or None if `flags` do not show it.

    >>> node_name({"kubeconfig": ["/etc/kubernetes/kubelet.conf"]}, "Worker-1")
    'worker-1'
    """
    # A wrapper such as k3s, or an in-tree cloud provider, chooses the name itself.
    if "kubeconfig" not in flags or flags.get("cloud-provider", [""])[-1] not in ("", "external"):
        return None
    name = flags.get("hostname-override", [""])[-1] or hostname
    return name.strip().lower() or None
