"""Finds the statements and parameter markers in SQL, outside its quotes and comments."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

_TOKEN = re.compile(
    r"""(?P<space>[\s\ufeff]+)
    | (?P<comment>--(?:\\\n|[^\r\n])*|/\*)
    | (?P<quoted>[rR]'[^']*' | [rR]"[^"]*" | '(?:[^'\\]|\\.)*' | "(?:[^"\\]|\\.)*"
        | `(?:[^`]|``)*`)
    | (?P<marker>(?<![\w:`]):(?:\w+|`(?:[^`]|``)*`))
    | (?P<word>\w+)
    | (?P<symbol>.)""",
    re.VERBOSE | re.DOTALL,
)
_BRACKET = re.compile(r"/\*|\*/")


class Token(NamedTuple):
    kind: str
    """`quoted`, `marker`, `word` or `symbol`."""
    text: str
    start: int
    end: int


class Statement(NamedTuple):
    text: str
    tokens: list[Token]
    """Their positions are those in the whole query."""

    def outline(self) -> str:
        """Its first tokens in upper case, each followed by a space."""
        return "".join(f"{token.text.upper()} " for token in self.tokens[:8])


def statements(sql: str) -> list[Statement]:
    """Splits a query where the server does."""
    groups: list[list[Token]] = [[]]
    for token in tokens(sql):
        if token.text == ";" and not _is_compound(groups[-1]):
            groups.append([])
        else:
            groups[-1].append(token)
    return [Statement(sql[group[0].start : group[-1].end], group) for group in groups if group]


def tokens(sql: str) -> Iterator[Token]:
    """All but spaces and comments."""
    position, keyword = 0, ""
    while found := _TOKEN.match(sql, position):
        kind, start, position = str(found.lastgroup), found.start(), found.end()
        if kind == "comment" and keyword in ("SET", "ADD", "LIST") and _is_in_word(sql, start):
            kind, position = "symbol", start + 1
        elif found[0] == "/*":
            position = _end_of_comment(sql, start)
        if kind not in ("space", "comment"):
            text = sql[start:position]
            keyword = "" if text == ";" else keyword or text.upper()
            yield Token(kind, text, start, position)


def quoted(name: str) -> str:
    """A name as an identifier."""
    if "${" in name:
        raise ValueError(f"the name {name!r} has `${{`, which Spark would take for a variable")
    return "`" + name.replace("`", "``") + "`"


def unquoted(identifier: str) -> str:
    return identifier[1:-1].replace("``", "`") if identifier.startswith("`") else identifier


def _is_compound(group: list[Token]) -> bool:
    """`BEGIN ... END`, with or without a label, has semicolons of its own."""
    words = [token.text.upper() for token in group[:3]]
    return words[:1] == ["BEGIN"] or words[1:] == [":", "BEGIN"]


def _is_in_word(sql: str, start: int) -> bool:
    """Whether a comment's marker neither stands alone nor begins its line, as in `SET a=b--c`."""
    stands_alone = sql[start - 1].isspace() and not sql[start + 2 : start + 3].strip()
    return not stands_alone and bool(sql[sql.rfind("\n", 0, start) + 1 : start].strip())


def _end_of_comment(sql: str, start: int) -> int:
    depth = 0
    for bracket in _BRACKET.finditer(sql, start):
        depth += 1 if bracket[0] == "/*" else -1
        if depth == 0:
            return bracket.end()
    return len(sql)
