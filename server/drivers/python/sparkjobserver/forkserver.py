"""Imports PySpark once and forks a process for each Python job of a context.

The driver's keeper starts it as ``python -m sparkjobserver.forkserver``. The first line on
standard input describes the context's Spark, and each later line asks for a process. Events are
JSON lines on descriptor 3. It ends when standard input does.
"""

from __future__ import annotations

import gc
import glob
import importlib.util
import json
import os
import re
import select
import signal
import sys
import traceback
from contextlib import suppress
from typing import Any, NoReturn

from sparkjobserver import job
from sparkjobserver.events import Events

_EVENTS_FD = 3


def main() -> int:
    commands = _Commands()
    start = commands.read()[0]
    events = Events(os.dup(_EVENTS_FD))
    os.close(_EVENTS_FD)
    os.set_inheritable(start["lock_fd"], False)
    try:
        _import_pyspark(start["spark_home"], start["spark_version"])
    except Exception as error:
        traceback.print_exc()
        events.send("failed", message=f"{type(error).__name__}: {error}")
        return 1
    events.send("ready")
    _serve(commands, events)
    return 0


class _Commands:
    """Lines of standard input, without a buffer that ``select`` could not see."""

    def __init__(self) -> None:
        self._rest = b""

    def read(self) -> list[dict[str, Any]]:
        """At least one command; none when the input has ended."""
        while b"\n" not in self._rest:
            chunk = os.read(0, 65536)
            if not chunk:
                return []
            self._rest += chunk
        *lines, self._rest = self._rest.split(b"\n")
        return [json.loads(line) for line in lines]


def _import_pyspark(home: str, version: str) -> None:
    """Takes the interpreter's own PySpark if it matches the JVM, else the one in Spark's home."""
    if _installed_version() != version:
        python = os.path.join(home, "python")
        archives = glob.glob(os.path.join(glob.escape(python), "lib", "*.zip"))
        # Python caches no bytecode in archives, so the folder is faster.
        sys.path[1:1] = [python, *archives]
    for module in ("pyspark.sql", "pyspark.streaming"):
        importlib.import_module(module)
    importlib.import_module("sparkjobserver.attach").prepare()
    # The collector would touch every page, which each process would then have to copy.
    gc.freeze()


def _installed_version() -> str | None:
    found = importlib.util.find_spec("pyspark")
    if found is None or found.origin is None:
        return None
    path = os.path.join(os.path.dirname(found.origin), "version.py")
    with suppress(OSError), open(path, encoding="utf-8") as file:
        version = re.search(r"__version__.*?([0-9][^'\"]*)", file.read())
        return version.group(1) if version else None
    return None


def _serve(commands: _Commands, events: Events) -> None:
    processes: dict[int, int] = {}
    wake, waker = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
    signal.set_wakeup_fd(waker)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    while True:
        ready = select.select([0, wake], [], [])[0]
        if wake in ready:
            os.read(wake, 4096)
            _reap(processes, events)
        if 0 not in ready:
            continue
        requests = commands.read()
        if not requests:
            return
        for request in requests:
            try:
                pid = os.fork()
            except OSError as error:
                events.send("not-forked", process=request["process"], message=str(error))
                continue
            if pid == 0:
                _become_job(request, [wake, waker, events.descriptor])
            # Both set the group, so that it exists whichever of them runs first.
            with suppress(OSError):
                os.setpgid(pid, pid)
            processes[pid] = request["process"]
            events.send("forked", process=request["process"], pid=pid)


def _reap(processes: dict[int, int], events: Events) -> None:
    while processes:
        # The driver gives the rest of its group a moment, and then kills it.
        ended = os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG)
        if ended is None:
            return
        if ended.si_pid in processes:
            how = "code" if ended.si_code == os.CLD_EXITED else "signal"
            events.send("exited", process=processes.pop(ended.si_pid), **{how: ended.si_status})


def _become_job(request: dict[str, Any], inherited: list[int]) -> NoReturn:
    code = 1
    of_job: int | None = None
    try:
        os.setpgid(0, 0)
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        for descriptor in inherited:
            os.close(descriptor)
        _redirect(os.devnull, os.O_RDONLY, [0])
        _redirect(request["output"], os.O_WRONLY, [1, 2])
        os.environ.update(request["environment"])
        if request["warning"]:
            print(f"doyen: {request['warning']}", file=sys.stderr)
        # Python seeds its own generator again after a fork; NumPy does not.
        if "numpy.random" in sys.modules:
            sys.modules["numpy.random"].seed()
        of_job = job.main(request)
        code = 0
    except BaseException:
        traceback.print_exc()
    finally:
        if of_job is None:
            # A session's threads may not hold its process.
            os._exit(code)
    # An object of the fork server may hold one of the job's, whose finalizer must run.
    gc.unfreeze()
    sys.exit(of_job)


def _redirect(path: str, mode: int, descriptors: list[int]) -> None:
    opened = os.open(path, mode)
    for descriptor in descriptors:
        os.dup2(opened, descriptor)
    os.close(opened)


if __name__ == "__main__":
    sys.exit(main())
