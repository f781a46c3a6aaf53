"""Build the parts of a message: sentences, counts, lists and spelling suggestions."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence


_MAX_SUGGESTIONS = 3
_PROPER_NOUNS = ("Burstable", "Guaranteed", "Helm", "Kubernetes", "Memory QoS", "Talos")


def counted(number: int, noun: str) -> str:
    """Format a count with its noun: ``1 pod``, ``2,000 pods``, ``3 processes``."""
    if number == 1:
        return f"1 {noun}"
    suffix = "es" if noun.endswith("s") else "s"
    return f"{number:,} {noun}{suffix}"


def quote_command(command: str) -> str:
    """Put a command in quotation marks that differ from those around any of its arguments."""
    return f'"{command}"' if "'" in command else f"'{command}'"


def sentence(text: str) -> str:
    """Format text as a sentence that starts with a capital letter and ends with punctuation.

    If the first word is an identifier, it is not capitalized.
    """
    word = text.partition(" ")[0]
    if word.isalpha() and word.islower() and word not in ("kubelet", "memqos", "systemd"):
        text = text[0].upper() + text[1:]
    return text if text.endswith((".", "?", "?)")) else f"{text}."


def clause(text: str) -> str:
    """Format a sentence for use inside another one. Names keep their capital letters."""
    is_name = text[1:2].isupper() or text.startswith(_PROPER_NOUNS)
    return (text if is_name else text[:1].lower() + text[1:]).removesuffix(".")


def join_words(items: Sequence[str]) -> str:
    """List items as in a sentence: ``a``, ``a and b`` or ``a, b, and c``."""
    if len(items) <= 2:
        return " and ".join(items)
    return f"{', '.join(items[:-1])}, and {items[-1]}"


def nearest(word: str, words: Iterable[str], cutoff: float = 0.6) -> str | None:
    """Return the closest match for a misspelled word, or None if nothing is close.

    Args:
        word: The misspelled word.
        words: The valid words.
        cutoff: The minimum similarity, from 0 to 1.
    """
    from difflib import get_close_matches  # noqa: PLC0415 - only errors need it

    return next(iter(get_close_matches(word, list(words), 1, cutoff)), None)


def intended_name(word: str, names: Iterable[str]) -> str | None:
    """Return the name that a word evidently stands for, or None if `nearest` would be a guess.

    >>> intended_name("Mem", ["memory"]), intended_name("disk.available", ["pid.available"])
    ('memory', None)
    """
    known = {name.lower(): name for name in names}
    word = "none" if word.lower() in ("off", "disabled") else word.lower()
    if word in known:
        return known[word]
    match = nearest(word, known)
    if match is None or "," in word:
        return None
    parts = (
        zip(word.split("."), match.split("."), strict=False) if "." in word else [(word, match)]
    )
    is_ending = [name for name in known if name.endswith(word)] == [match]
    return known[match] if is_ending or all(_is_typo(*pair) for pair in parts) else None


def _is_typo(word: str, name: str) -> bool:
    """Return whether a word is a name that is cut short or has a slip of the keyboard."""
    if word[:1] != name[:1] or (word, name) == ("node", "none"):  # These are different words.
        return False
    return (
        name.startswith(word) or sorted(word) == sorted(name) or bool(nearest(word, [name], 0.75))
    )


def did_you_mean(word: str, words: Iterable[str]) -> str:
    """Return a "did you mean ...?" hint for a misspelled word, or "" if nothing is close."""
    known = list(dict.fromkeys(map(str, words)))
    matches = [name for name in known if len(word) > 2 and word.lower() in name.lower()]
    if len(matches) > 1:
        *others, last = matches[:_MAX_SUGGESTIONS]
        return f"did you mean {', '.join(others)} or {last}?"
    match = matches[0] if matches else nearest(word, known)
    return f"did you mean {match}?" if match else ""


def format_names(names: Collection[str], limit: int = 5) -> str:
    """List the first few names in sorted order, and count the others."""
    listed = ", ".join(sorted(names)[:limit])
    omitted = len(names) - limit
    return f"{listed} and {omitted} more" if omitted > 0 else listed
