"""Watches what Python code does with the names in its working folder."""

from __future__ import annotations

import glob
import os
import pathlib
import sys
import threading
from stat import S_ISLNK
from typing import Any, Callable, Iterator

MOVES = ("os.rename", "os.rmdir", "shutil.move", "shutil.rmtree")
# In place of the event, for a change inside a folder.
WRITES_BELOW = "writes below"

_state = threading.local()


def ignore_thread() -> None:
    """What the calling thread does is not watched."""
    _state.is_busy = True


def watch(
    on_missing: Callable[[str], None],
    before: Callable[[str, str, tuple[Any, ...]], None] = lambda *_: None,
) -> None:
    """Calls ``on_missing`` before Python looks for a name that the working folder lacks.

    ``before`` gets the name, the event and the arguments of each operation on one that it has.
    """
    folder = os.path.join(os.getcwd(), "")

    def audit(event: str, arguments: tuple[Any, ...]) -> None:
        if event not in events or getattr(_state, "is_busy", False):
            return
        _state.is_busy = True
        try:
            name, slash, _ = below(folder, arguments[0]).partition("/")
            if name and not os.path.lexists(folder + name):
                creates = event == "os.mkdir" or (event == "open" and arguments[2] & os.O_CREAT)
                if slash or not creates:
                    on_missing(name)
            elif name and not slash:
                before(name, event, arguments)
            elif name and (event in ("os.mkdir", *MOVES) or _writes(event, arguments)):
                before(name, WRITES_BELOW, arguments)
        finally:
            _state.is_busy = False

    events = {"open", "stat", "lstat", "os.mkdir", "os.listdir", "os.scandir", *MOVES}
    sys.addaudithook(audit)
    plain = os.stat

    def stat(path: Any, **options: Any) -> os.stat_result:
        try:
            return plain(path, **options)
        except FileNotFoundError:
            if options.get("dir_fd") is not None:
                raise
        audit("stat", (path,))
        return plain(path, **options)

    def lstat(path: Any, *, dir_fd: int | None = None) -> os.stat_result:
        found = plain(path, dir_fd=dir_fd, follow_symlinks=False)
        if dir_fd is not None or not S_ISLNK(found.st_mode):
            return found
        audit("lstat", (path,))
        return plain(path, follow_symlinks=False)

    _replace(stat)
    _replace(lstat)


def _writes(event: str, arguments: tuple[Any, ...]) -> bool:
    return event == "open" and bool(arguments[2] & (os.O_WRONLY | os.O_RDWR))


def hide(is_hidden: Callable[[str], bool]) -> None:
    """Leaves names out when Python lists the working folder."""
    folder, plain_listdir, plain_scandir = os.getcwd(), os.listdir, os.scandir

    def is_folder(path: Any) -> bool:
        return not isinstance(path, int) and os.path.abspath(os.fsdecode(path or ".")) == folder

    def listdir(path: Any = None) -> Any:
        names = plain_listdir(path)
        return [at for at in names if not is_hidden(os.fsdecode(at))] if is_folder(path) else names

    def scandir(path: Any = None) -> Any:
        if not is_folder(path):
            return plain_scandir(path)
        with plain_scandir(path) as entries:
            return _Entries([at for at in entries if not is_hidden(os.fsdecode(at.name))])

    _replace(listdir)
    _replace(scandir)


class _Entries:
    """What ``os.scandir`` returns."""

    def __init__(self, entries: list[Any]) -> None:
        self._entries = iter(entries)

    def __iter__(self) -> Iterator[Any]:
        return self

    def __next__(self) -> Any:
        return next(self._entries)

    def __enter__(self) -> _Entries:
        return self

    def close(self, *_: object) -> None:
        self._entries = iter([])

    __exit__ = close


def _replace(function: Callable[..., Any]) -> None:
    name = function.__name__
    plain = getattr(os, name)
    # So that it is pickled by its name.
    function.__module__, function.__qualname__ = "os", name
    for functions in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
        if plain in functions:
            functions.add(function)
    setattr(os, name, function)
    # Some versions of these modules keep the function that they found when they were imported.
    for owner in (vars(pathlib).get("_NormalAccessor"), vars(glob).get("_StringGlobber")):
        if getattr(owner, name, None) is plain:
            setattr(owner, name, staticmethod(function))


def below(folder: str, path: object) -> str:
    """The path relative to the folder, or the empty string if it lies elsewhere."""
    if not isinstance(path, (str, bytes, os.PathLike)):
        return ""
    try:
        absolute = os.path.abspath(os.fsdecode(path))
    except FileNotFoundError:  # The script has deleted the folder that it works in.
        return ""
    return absolute[len(folder) :] if absolute.startswith(folder) else ""
