"""Compare memqos' reading of generated units and environment files with that of systemd 252.

`systemd-analyze` prints what it has loaded of a unit. No command shows an environment file or an
expanded command without starting a service, so those tests call systemd's own library.
"""

import codecs
import ctypes
import re
import subprocess
from pathlib import Path
from random import Random

import pytest

from memqos.errors import InputError
from memqos.kubelet.faults import TextProblem
from memqos.kubelet.sources.flags.environment_files import other_readings, parse_environment
from memqos.kubelet.sources.flags.systemd import parse_unit
from memqos.kubelet.sources.flags.systemd_commands import expand, find_fatal_line
from tests.support.tools.programs import tool, tool_environment


pytestmark = pytest.mark.tools

SEED = 1
QUOTING = ['"', "'", "\\", '"a b"', "'a b'", "\\\n", "\\\r\n", "\\ ", '\\"', "\\'", "\\\\"]
WORDS = [" ", " ", " ", "\t", "\xa0", "--v=2", "a", "é", "=", "#", ";", "$(a b)", "`a b`"]
VARIABLES = ["$A", " $A ", " $B ", "${A}", "${B}", "${UNSET}", " $UNSET ", "$$", "$", "${A:-a}"]
IN_UNITS = [r"\s", r"\x41", r"\101", r"\t", r"\q", r" \; ", "%%", "5%,", "%F", "\\\n# a\n"]
LINE_ENDS = ["\n"] * 6 + ["\r\n", "\n\n"]
STRINGS = ctypes.POINTER(ctypes.c_char_p)


def text_of(random: Random, pieces: list[str]) -> str:
    return "".join(random.choices(pieces, k=random.randrange(6)))


def lines_of(random: Random, starts: list[str], pieces: list[str]) -> str:
    return "".join(
        random.choice(starts) + text_of(random, pieces) + random.choice(LINE_ENDS)
        for _ in range(random.randint(1, 4))
    )


@pytest.fixture(scope="module")
def systemd() -> ctypes.CDLL:
    """Load the library. Its functions are private, and change with systemd's version."""
    prefix = Path(tool("systemd-analyze")).resolve().parents[1]
    paths = list(prefix.glob("lib/*/systemd/libsystemd-shared-252.so"))
    if not paths:
        pytest.skip("the library of systemd 252 was not found")
    library = ctypes.CDLL(str(paths[0]))
    library.strv_env_clean_with_callback.restype = library.replace_env_argv.restype = STRINGS
    return library


def to_c(strings: list[str]) -> ctypes.Array:
    return (ctypes.c_char_p * (len(strings) + 1))(*(text.encode() for text in strings), None)


def from_c(array) -> list[str]:
    strings: list[str] = []
    while array and array[len(strings)] is not None:
        strings.append(array[len(strings)].decode())
    return strings


def test_environment_files_have_the_same_variables(systemd, tmp_path: Path) -> None:
    random = Random(SEED)
    starts = ["A=", "A=", "B=", " B = ", "export A=", "#", "; ", "", "\ufeffA=", "1="]
    file = tmp_path / "environment"
    for _ in range(5000):
        text = lines_of(random, starts, QUOTING + WORDS + VARIABLES)
        file.write_bytes(text.encode())
        loaded = STRINGS()
        assert systemd.load_env_file(None, bytes(file), ctypes.byref(loaded)) == 0
        valid = from_c(systemd.strv_env_clean_with_callback(loaded, None, None))

        # This systemd continues a comment that ends in a backslash.
        readings = {fault.problem: other for fault, other in other_readings(text)}
        ours = parse_environment(readings.get(TextProblem.COMMENT, text))

        assert ours == dict(entry.split("=", 1) for entry in valid), text


def test_variables_expand_to_the_same_arguments(systemd) -> None:
    random = Random(SEED)
    for _ in range(5000):
        variables = {name: text_of(random, QUOTING + WORDS + VARIABLES) for name in "AB"}
        words = [text_of(random, [*VARIABLES, "a", "{", "}"]).strip() for _ in range(3)]
        environment = [f"{name}={value}" for name, value in variables.items()]

        theirs = from_c(systemd.replace_env_argv(to_c(words), to_c(environment)))

        assert expand(words, variables, is_complete=True) == theirs, (words, variables)


def dumped_units(directory: Path) -> dict[str, str]:
    """Return systemd's description of each unit in a directory that it can start."""
    process = subprocess.run(
        [tool("systemd-analyze"), "verify", "--man=no", *directory.iterdir()],
        check=False,
        capture_output=True,
        timeout=300,
        env={**tool_environment("systemd-analyze"), "SYSTEMD_LOG_LEVEL": "debug"},
    )
    _, *parts = re.split(r"\t-> Unit (\S+):\n", process.stdout.decode(errors="replace"))
    return dict(zip(parts[::2], parts[1::2], strict=True))


def dumped_words(dump: str) -> list[str]:
    """Split the command, which systemd prints with double quotes and C escapes."""
    (line,) = re.findall(r"Command Line: (.*)", dump)
    words = (quoted or bare for quoted, bare in re.findall(r'"((?:[^"\\]|\\.)*)"|([^ ]+)', line))
    unescaped = (re.sub(r"\\([$`])|(\\.)", r"\1\2", word) for word in words)
    return [codecs.escape_decode(word)[0].decode() for word in unescaped]


def our_reading(text: str):
    """Return the unit, or None if memqos reports that it cannot start."""
    try:
        unit = parse_unit(text, ())
    except InputError:
        return None
    has_one_command = unit and unit.words and not unit.repeats_command
    return unit if has_one_command and not find_fatal_line(text) else None


def test_units_have_the_same_command_and_environment(tmp_path: Path) -> None:
    random = Random(SEED)
    starts = ["Environment=A=", "Environment=B=", ' Environment = "A=', "Environment=", "#", ""]
    pieces = QUOTING + WORDS * 2 + VARIABLES + IN_UNITS
    texts = {}
    for number in range(600):
        command = f"ExecStart=/bin/true {text_of(random, pieces)}\n"
        mark = random.choice(["", "", "\ufeff"])
        texts[f"{number}.service"] = (
            f"{mark}[Service]\n{lines_of(random, starts, pieces)}{command}"
        )
    for name, text in texts.items():
        (tmp_path / name).write_bytes(text.encode())

    dumps = dumped_units(tmp_path)

    assert len(texts) / 2 < len(dumps) < len(texts)
    for name, text in texts.items():
        unit = our_reading(text)
        assert (unit is not None) == (name in dumps), text
        if unit is not None:
            variables = dict(re.findall(r"\t\tEnvironment: (\w+)=(.*)", dumps[name]))
            assert list(unit.words) == dumped_words(dumps[name]), text
            assert unit.variables == variables, text
