"""Gives the Java classes that a script calls through Py4J its working folder and its variables."""

from __future__ import annotations

import os
import re
from typing import Any, Mapping

from py4j.java_gateway import JavaClass

_OPENS_FILE = re.compile(r"java\.io\.(File(\w+Stream|Reader|Writer)?|Print\w+|RandomAccessFile)")
_MAKES_PATH = {"java.nio.file.Paths.get", "java.nio.file.Path.of"}


def install(variables: Mapping[str, str]) -> None:
    """Call it in the folder in which the script starts."""
    folder = os.getcwd()
    construct, find = JavaClass.__call__, JavaClass.__getattr__

    def resolved(arguments: tuple[Any, ...]) -> list[Any]:
        first = [os.path.join(folder, at) if isinstance(at, str) else at for at in arguments[:1]]
        return [*first, *arguments[1:]]

    def call(owner: Any, *arguments: Any) -> Any:
        opens_file = _OPENS_FILE.fullmatch(owner._fqn)
        return construct(owner, *(resolved(arguments) if opens_file else arguments))

    def member(owner: Any, name: str) -> Any:
        found, path = find(owner, name), f"{owner._fqn}.{name}"
        if path in _MAKES_PATH:
            return lambda *arguments: found(*resolved(arguments))
        if path == "java.lang.System.getenv" and variables:
            return lambda *key: (
                variables.get(key[0], found(*key)) if key else {**found(), **variables}
            )
        return found

    JavaClass.__call__, JavaClass.__getattr__ = call, member
