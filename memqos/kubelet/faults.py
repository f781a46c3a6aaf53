"""The reasons why kubelet cannot decode a file or its flags, or systemd cannot start it."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from attrs import frozen

from memqos.base.versions import VERIFIED_KUBELETS
from memqos.errors import InputError


#: The oldest minor version for which the field types and the rules for drop-ins are known.
OLDEST_DECODER: Final = min(VERIFIED_KUBELETS)


@frozen(kw_only=True)
class DecodeFault:
    """A reason why kubelet cannot decode a file. It never holds a value, which could be a secret.

    Attributes:
        file: The name of the file.
        line: The 1-based line, or None if it is unknown.
        field: A path such as ``logging.verbosity``. It is empty if the whole file is at fault.
        problem: What is wrong, as a clause.
        fix: What to write instead, as a sentence.
        first_minor: The first kubelet version that is known to object, or 0 if all of them do.
        hides_settings: Whether a setting that memqos uses is unknown because of the fault.
        patch_keys: The keys that lead to the value, if kubelet decodes it only after it has
            merged all drop-ins.
    """

    file: str
    line: int | None = None
    field: str = ""
    problem: str
    fix: str
    first_minor: int = 0
    hides_settings: bool = True
    patch_keys: tuple[object, ...] = ()

    def is_uncertain(self, minor_version: int) -> bool:
        """Return whether a kubelet is too old for memqos to know whether it objects."""
        return self.first_minor == OLDEST_DECODER and minor_version < OLDEST_DECODER

    def is_replaced_by(self, patch: object) -> bool:
        """Return whether the fields of a later drop-in replace the value before it is decoded."""
        for key in self.patch_keys:
            if not isinstance(patch, dict):
                return True
            if key not in patch:
                return False
            patch = patch[key]
        return bool(self.patch_keys)

    def to_error(self) -> InputError:
        """Return the fault as an error, for a caller that cannot work without the settings."""
        return InputError(
            f"{self.problem}. {self.fix.removesuffix('.')}", source=self.file, line=self.line
        )


class FlagProblem(StrEnum):
    """What is wrong with a flag."""

    VALUE = "value"
    JOINED = "joined"
    CONFIG_ONLY = "config-only"
    STRAY_WORD = "stray-word"
    BACKSLASH = "backslash"
    REMOVED = "removed"
    INVISIBLE_SPACE = "invisible-space"
    LINE_BREAK = "line-break"
    SUBSTITUTION = "substitution"


@frozen(kw_only=True)
class FlagFault:
    """A reason why kubelet rejects its flags. It never holds a word, which could be a secret.

    Attributes:
        problem: What is wrong.
        flag: A name that memqos knows, without the dashes. For a stray word, it is the flag that
            the word spells or follows, or empty if there is none.
        setting: The field that the flag is meant to set, or empty if memqos does not use it.
        file: The name of the file that has the flag, or empty if it is unknown.
        line: The 1-based line, or None if it is unknown.
        affects_checkpoint: Whether a correction could change the Memory Manager's checkpoint.
        is_running: Whether kubelet runs with the flag, so that only an upgrade can reject it.
        needs_version: Whether the rejection depends on kubelet's version, which is unknown.
        needs_executable: Whether it is unknown if the running program is still the installed one.
        needs_k3s: Whether only k3s passes the flag on to kubelet, and the input can be RKE2's.
        is_certain: False if the mistake is evident, but memqos cannot tell that kubelet objects.
    """

    problem: FlagProblem
    flag: str
    setting: str = ""
    file: str = ""
    line: int | None = None
    affects_checkpoint: bool = False
    is_running: bool = False
    needs_version: bool = False
    needs_executable: bool = False
    needs_k3s: bool = False
    is_certain: bool = True

    def to_error(self) -> InputError:
        """Return the fault as an error, for a caller that cannot work without the setting."""
        message = (
            f"kubelet rejects --{self.flag} as it is written. To see how to correct it, run "
            "memqos validate-checkpoint"
        )
        return InputError(message, source=self.file or None, line=self.line)


@frozen
class EditedFlag:
    """A flag that memqos knows, and that kubelet's next start will add, change or remove.

    Attributes:
        flag: The name, without the dashes.
        values: The new values. None unless they are valid settings, which hold no secret.
        file: The name of the file that has the flag, or else of the unit.
        line: The 1-based line, or None if it is unknown.
        is_deleted: Whether the process has the flag more often than the files do.
    """

    flag: str
    values: tuple[str, ...] | None
    file: str
    line: int | None
    is_deleted: bool


class TextProblem(StrEnum):
    """Why systemd does not read a unit, a drop-in or an environment file as its author meant."""

    ENCODING = "encoding"
    MARK = "mark"
    COMMENT = "comment"
    HEADER = "header"
    QUOTE = "quote"
    SPECIFIER = "specifier"
    PROGRAM = "program"


#: What is wrong with the line, as a clause, and how to correct it.
_TEXT_PROBLEMS: Final = {
    TextProblem.ENCODING: ("the text is not UTF-8", "Save the file as UTF-8."),
    TextProblem.MARK: (
        "a byte order mark makes the name of the first variable invalid",
        "Save the file as UTF-8 without a byte order mark.",
    ),
    TextProblem.COMMENT: (
        "a comment ends in a backslash, which hides the next line from systemd before version 254",
        "Remove the backslash.",
    ),
    TextProblem.HEADER: (
        "a section header does not end with a bracket",
        "Write the header on a line of its own, as in [Service].",
    ),
    TextProblem.QUOTE: ("a command has no closing quotation mark", "Add the quotation mark."),
    TextProblem.SPECIFIER: (
        "a command has a percent sign that systemd takes for an unknown specifier",
        "Write the percent sign as %%.",
    ),
    TextProblem.PROGRAM: (
        "a command does not start with the path of a program",
        "Write the absolute path, and follow it with an ordinary space.",
    ),
}


@frozen
class TextFault:
    """A line because of which systemd skips some of a service's files, or all of them.

    Attributes:
        problem: What is wrong.
        file: The name of the file, or empty if it is not known yet.
        line: The 1-based line, or None if it is unknown.
        stops_service: Whether systemd does not start the service, instead of skipping some text.
    """

    problem: TextProblem
    file: str = ""
    line: int | None = None
    stops_service: bool = False

    @property
    def cause(self) -> str:
        """What is wrong, as a clause."""
        return _TEXT_PROBLEMS[self.problem][0]

    @property
    def fix(self) -> str:
        """How to correct the line, as a sentence."""
        return _TEXT_PROBLEMS[self.problem][1]

    @property
    def depends_on_version(self) -> bool:
        """Whether only some versions of systemd skip the text."""
        return self.problem is TextProblem.COMMENT

    def to_error(self) -> InputError:
        """Return the fault as an error, for a file that the user passed."""
        return InputError(f"{self.cause}. {self.fix.removesuffix('.')}", line=self.line)


@frozen(kw_only=True)
class NextStart:
    """What is wrong with the files that start kubelet, and how they compare with its process.

    Each attribute that ends in ``_file`` names the file with one problem, or is empty.

    Attributes:
        checks_file_flags: Whether the checks use the flags in the files. For a running kubelet,
            the files must show its whole command, or else the flags of the process are checked.
            A stopped kubelet has only its files, which are used unless it `computes_flags`.
        may_need_reload: Whether that command differs, so that systemd may not have loaded it.
        edits: The flags that are known to differ.
        missing_file: A required environment file that was not found.
        unread_file: A file that is private, or hidden from memqos, and that can set any flag.
        rejected_file: A file with a second ``ExecStart``, for which systemd refuses the unit.
        masking_file: The file that masks the unit.
        rival_file: The enabled unit of another installer, which may start kubelet instead.
        clearing_file: The file that leaves the unit without a command.
        malformed_file: A file with a syntax error.
        replacing_file: A drop-in that takes ``--config`` from a stopped kubelet, or the unit
            itself if kubeadm's drop-in is gone.
        text_faults: The lines that systemd does not read as they were meant.
        computes_flags: Whether a shell's command substitution can give a stopped kubelet any flag.
    """

    checks_file_flags: bool = False
    may_need_reload: bool = False
    edits: tuple[EditedFlag, ...] = ()
    missing_file: str = ""
    unread_file: str = ""
    rejected_file: str = ""
    masking_file: str = ""
    rival_file: str = ""
    clearing_file: str = ""
    malformed_file: str = ""
    replacing_file: str = ""
    text_faults: tuple[TextFault, ...] = ()
    computes_flags: bool = False

    @property
    def may_lack_flags(self) -> bool:
        """Whether the checks may lack some flags, because no process shows them."""
        return self.computes_flags or (self.checks_file_flags and bool(self.unread_file))

    @property
    def is_uncertain(self) -> bool:
        """Whether the next start has a visible change that is not checked.

        An `unread_file` shows no change, so it only leads to a skipped check and a note.
        """
        refused = (self.rejected_file, self.masking_file, self.clearing_file)
        files = (*refused, self.missing_file, self.malformed_file, self.replacing_file)
        has_unchecked_edits = bool(self.edits) and not self.checks_file_flags
        in_text = any(item.stops_service or item.depends_on_version for item in self.text_faults)
        return any(files) or bool(self.rival_file) or has_unchecked_edits or in_text
