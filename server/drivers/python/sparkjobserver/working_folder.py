"""A script's side of ``doyen.host.WorkingFolder``: it finds other jobs' files by name only."""

from __future__ import annotations

import os
import posix
import re
import sys
import threading
import types
from concurrent.futures import Future
from contextlib import suppress
from queue import SimpleQueue
from typing import Any, Iterator, Mapping

from sparkjobserver import file_hooks, stream_paths

_SHIPPED = "doyen-file-"
_SEPARATORS = re.compile(r"""[\s'"`=,;()]+""")


def enter(task: Mapping[str, Any], guest: Any, script: types.CodeType) -> None:
    """Makes the run's folder the working folder of this process."""
    folder = guest.workingFolder()
    if folder is None:
        return
    os.chdir(folder.toString())
    os.environ["PWD"] = os.getcwd()
    own = _Folder(task["work"], guest, folder)
    # Spark and native code pass no hook, so what the script names is prepared.
    names = set(os.listdir(task["work"]))
    for name, slash, _ in _paths([*_constants(script), *task["args"], *task["conf"].values()]):
        if name in names:
            folder.mention(name)
            if (slash or "." in name) and not task["files"] and not task["archives"]:
                own.borrow(name)
    sys.addaudithook(own.before_lock)
    sys.addaudithook(own.before_command)
    file_hooks.hide(own.is_hidden)
    file_hooks.watch(own.borrow, own.before)
    stream_paths.install(own.share)


class _Folder:
    def __init__(self, shared: str, guest: Any, folder: Any) -> None:
        self._own, self._shared = os.getcwd(), shared
        self._guest, self._folder = guest, folder
        self._call = _Caller()
        self._process = os.getpid()
        # What the script has had and deleted stays deleted.
        self._seen = set(os.listdir())
        # What other jobs have left, until the script opens or changes it.
        others = self._seen - set(os.listdir(guest.rootDirectory()))
        self._hidden = {name: self._version(name) for name in others}

    def is_hidden(self, name: str) -> bool:
        return name in self._hidden and self._hidden[name] == self._version(name)

    def borrow(self, name: str) -> None:
        own, source = os.path.join(self._own, name), os.path.join(self._shared, name)
        if name in self._seen or not self._has_gateway():
            return
        if not os.path.exists(source):
            source = self._of_running(name)
        elif not os.path.basename(os.path.realpath(source)).startswith(_SHIPPED):
            self._call(self._folder.borrow, name)
            return
        if source and self._call(self._guest.mayBorrow, name):
            self._seen.add(name)
            with suppress(FileExistsError):  # Another thread has borrowed it.
                os.symlink(os.path.realpath(source), own)

    def take(self, name: str) -> None:
        own = os.path.join(self._own, name)
        is_lent = os.path.islink(own) and os.path.isdir(own) and self._has_gateway()
        if is_lent and not self._call(self._folder.take, name):
            how = f"another job works in the folder {name}, so this run has only a link to it"
            self._call(self._guest.differs, f"{how}: give each run a folder of its own")

    def before_command(self, event: str, arguments: tuple[Any, ...]) -> None:
        """A child process may delete, move or pack the folders that its command names."""
        if event in ("os.system", "subprocess.Popen"):
            for name in self._seen & {name for name, _, _ in _paths([repr(arguments[:2])])}:
                self.take(name)

    def before_lock(self, event: str, arguments: tuple[Any, ...]) -> None:
        if event in ("fcntl.flock", "fcntl.lockf") and self._has_gateway():
            folder, name = os.path.split(os.readlink(f"/proc/self/fd/{arguments[0]}"))
            if folder == self._own and os.fstat(arguments[0]).st_nlink == 1:
                how = f"a lock on {name} keeps no other run out, since the file is this run's own"
                self._call(self._guest.differs, f"{how}: use an absolute path")

    def share(self, path: str, creates: bool) -> str:
        """The same place in the context's working folder, if Spark would find it in this one."""
        local = re.sub("^file:/+", "/", path)
        is_local = local != path or (
            ":" not in path.split("/")[0] and self._guest.readsLocalFiles()
        )
        inner = file_hooks.below(f"{self._own}/", os.path.join(self._own, local))
        if os.path.abspath(os.path.join(self._own, local)) == self._own:
            inner = "."
        if is_local and inner and self._guest.shareFolder(inner.split("/")[0], creates):
            return f"file:{os.path.realpath(self._shared)}/{inner}"
        return path

    def before(self, name: str, event: str, arguments: tuple[Any, ...]) -> None:
        own = os.path.join(self._own, name)
        self._seen.add(name)
        self._hidden.pop(name, None)
        # Code that packs, walks or resolves a folder would treat a link differently.
        if event in (*file_hooks.MOVES, file_hooks.WRITES_BELOW, "lstat"):
            self.take(name)
        elif event == "open" and arguments[2] & os.O_TRUNC and self._is_shared(own):
            # New content must not reach the runs that have the same file.
            os.unlink(own)

    def _version(self, name: str) -> tuple[int, int] | None:
        try:
            found = posix.stat(os.path.join(self._own, name))
        except OSError:  # Its link leads nowhere.
            return None
        return found.st_ino, found.st_mtime_ns

    def _is_shared(self, path: str) -> bool:
        if not os.path.isfile(path):
            return False
        if not os.path.islink(path):
            return os.stat(path).st_nlink > 1
        folder, name = os.path.split(os.readlink(path))
        return name.startswith(_SHIPPED) or os.path.dirname(folder) == os.path.dirname(self._own)

    def _of_running(self, name: str) -> str:
        """A file that another script has made and that has not moved yet, or the empty string."""
        folders: list[str] = self._call(self._guest.otherFolders).splitlines()
        paths = [os.path.join(folder, name) for folder in folders]
        return next((at for at in paths if os.path.isfile(at) and not os.path.islink(at)), "")

    def _has_gateway(self) -> bool:
        """A forked child shares its parent's connection, and must not use it."""
        return os.getpid() == self._process and not sys.is_finalizing()


class _Caller:
    """Calls the JVM from another thread.

    A signal handler may open a file while the connection of its own thread waits for an answer.
    """

    def __init__(self) -> None:
        self._calls: SimpleQueue[tuple[Any, tuple[object, ...], Future[Any]]] = SimpleQueue()
        threading.Thread(target=self._serve, daemon=True).start()

    def __call__(self, method: Any, *arguments: object) -> Any:
        result: Future[Any] = Future()
        self._calls.put((method, arguments, result))
        return result.result()

    def _serve(self) -> None:
        file_hooks.ignore_thread()
        while True:
            method, arguments, result = self._calls.get()
            try:
                result.set_result(method(*arguments))
            except Exception as error:
                result.set_exception(error)


def _paths(texts: list[str]) -> set[tuple[str, str, str]]:
    """Each word as a path: its first name, a slash if more follows, and the rest."""
    words = {word for text in texts for word in _SEPARATORS.split(text)}
    return {os.path.normpath(word).partition("/") for word in words}


def _constants(value: object) -> Iterator[str]:
    if isinstance(value, str):
        yield value
    elif isinstance(value, (types.CodeType, tuple, frozenset)):
        for item in value.co_consts if isinstance(value, types.CodeType) else value:
            yield from _constants(item)
