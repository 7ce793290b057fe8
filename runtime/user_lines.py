"""The setting ``user``, which has one line for each user, as in configuration files."""

import hashlib
import re
from collections.abc import Iterable, Mapping, Sequence

from pycluster.runtime.text_files import decode_text

USERS = "user"
"""The setting's name."""

DEFAULT_USER = "default"
"""The name of the user that clients have before they log in."""

COMMON_USER = "user "
"""How the names begin under which the settings of all hosts have one user each."""

_FOLLOWED = re.compile(r" resetpass \S+$")
"""The part of a user's line that comes from an earlier password."""

_PLAIN = re.compile(r"[!#-&(-\[\]-~]+")


def user_line(words: Sequence[str]) -> str:
    """The line of a user, from the words after ``user``; a single word may be the whole line already."""
    if len(words) == 1 and " " in words[0].strip():
        return words[0].strip()
    return join_words(words)


def join_words(words: Iterable[str]) -> str:
    """Words as they stand in a line, with quotes where necessary."""
    return " ".join(map(_quoted, words))


def add_user(lines: str, line: str) -> str:
    """Add a line."""
    return f"{lines}\n{line}" if lines else line


def each_line(lines: str) -> list[str]:
    """Split into lines, one for each user; other characters that Python takes for line ends are parts of
    names."""
    return [line for line in lines.split("\n") if line.strip()]


def lines_of_file(text: bytes) -> str:
    """The users in an ACL file, without comments and surrounding whitespace; raises TextEncodingError."""
    stripped = (line.strip(" \t\r\f") for line in each_line(decode_text(text)))
    lines = (line for line in stripped if not line.startswith("#"))
    return "\n".join(user_line(line.removeprefix("user ").split(" ")) for line in lines)


def with_password(lines: str, password: str) -> str:
    """Give the default user, if it has a line, exactly this password; if it is empty, none."""
    digest = hashlib.sha256(password.encode("utf-8", "surrogateescape")).hexdigest()
    login = f"#{digest}" if password else "nopass"
    return "\n".join(
        f"{_FOLLOWED.sub('', line)} resetpass {login}" if user_name(line) == DEFAULT_USER else line
        for line in each_line(lines)
    )


def users_among(names: Iterable[str]) -> frozenset[str]:
    """The users that these names of common settings stand for."""
    return frozenset(name.removeprefix(COMMON_USER) for name in names if name.startswith(COMMON_USER))


def with_rules(lines: str, rules: Mapping[str, str]) -> str:
    """Give users these rules in place of those that they have, if any; one without rules goes."""
    given = {_quoted(name): each for name, each in rules.items()}
    kept = [line for line in each_line(lines) if user_name(line) not in given]
    return "\n".join([*kept, *(f"{name} {each}" for name, each in given.items() if each)])


def user_name(line: str) -> str:
    """The name of the user in a line."""
    return line.split(" ", maxsplit=1)[0]


def plain_name(name: str) -> str:
    """A user's name without the quotes that it has in a line."""
    return re.sub(r"\\(.)", r"\1", name[1:-1]) if name.startswith('"') else name


def _quoted(word: str) -> str:
    if _PLAIN.fullmatch(word):
        return word
    escaped = re.sub(r'(["\\])', r"\\\1", word)
    return f'"{escaped}"'
