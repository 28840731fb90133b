"""The Python interpreter of a session: a job's process that stays for statement after statement.

Each line of its input is a statement. It reports ``running``, writes the output to the statement's
result file and reports ``done``. SIGINT interrupts a statement, and does nothing between two.

What a cell printed before it failed, what child processes print and what goes to
``sys.stdout.buffer`` is only in the log. Standard input is empty.
"""

from __future__ import annotations

import io
import json
import logging
import os
import select
import signal
import sys
import threading
import traceback
import types
import warnings
from contextlib import suppress
from typing import Any, Callable, TextIO

from sparkjobserver.cells import Cells, error_output
from sparkjobserver.events import Events


class _Copy(io.TextIOBase):
    """A standard stream. All goes to the log; what a statement prints first is also kept."""

    encoding = "utf-8"

    def __init__(self, log: TextIO) -> None:
        self._log = log
        self._kept = io.StringIO()
        self._room = 0
        self._dropped = 0
        self.was_cut = False

    @property
    def buffer(self) -> Any:
        return self._log.buffer

    def fileno(self) -> int:
        return self._log.fileno()

    def writable(self) -> bool:
        return True

    def close(self) -> None:
        """Later statements need it."""

    def write(self, text: str) -> int:
        self._log.write(text)
        kept = text[: max(self._room, 0)]
        if kept:
            self._kept.write(kept)
            self._room -= len(kept)
        self._dropped += len(text) - len(kept)
        return len(text)

    def begin(self, characters_max: int) -> None:
        self._kept, self._room, self._dropped = io.StringIO(), characters_max, 0

    def end(self) -> str:
        dropped, self._room = self._dropped, 0
        text, self.was_cut = self._kept.getvalue(), dropped > 0
        if dropped:
            text += f"\n[doyen: {dropped} more characters are not shown; see the job's log]\n"
        return text


class Session:
    """``join_threads`` takes what each new thread must call before it uses Spark."""

    def __init__(
        self, first: dict[str, Any], attachment: Any, join_threads: Callable[[Any], None]
    ) -> None:
        self._job = first["job"]
        self._is_running = False
        signal.signal(signal.SIGINT, self._interrupt)
        self._jvm = attachment.entry.statements(first["session"], first["attached"])
        join_threads(lambda: self._jvm.join(self._job))
        self._streams = [_Copy(sys.stdout), _Copy(sys.stderr)]
        for stream in (sys.stdout, sys.stderr):
            stream.reconfigure(encoding="utf-8", errors="backslashreplace")  # type: ignore[union-attr]
        _divert_py4j_logging(sys.stderr)
        sys.stdout, sys.stderr = self._streams
        os.environ.setdefault("MPLBACKEND", "agg")
        # Pickling finds the classes of cells here. The fork server's module must stay alive.
        self._fork_server, main = sys.modules["__main__"], types.ModuleType("__main__")
        sys.modules["__main__"] = main
        vars(main).update(_predefined(attachment.context, self._jvm.spark()))
        self._cells = Cells(vars(main))

    def serve(self, task: dict[str, Any], driver: int, events: Events) -> None:
        """Runs this statement and all that follow, until the driver is gone."""
        threading.Thread(target=_end_with, args=[driver], daemon=True).start()
        process = os.getpid()
        with open(driver, "rb", closefd=False) as lines:
            while True:
                output = self._output(task, events)
                if os.getpid() != process:
                    os._exit(0)  # The cell has forked.
                if task["action"] != "complete":
                    self._report_left_files()
                events.send("done", ok=_keep(output, task))
                line = lines.readline()
                if not line:
                    return
                task = json.loads(line)

    def _output(self, task: dict[str, Any], events: Events) -> dict[str, Any]:
        self._job = task["job"]
        self._jvm.begin(self._job)
        for stream in self._streams:
            stream.begin(task["printed_max"])
        try:
            try:
                self._is_running = True
                events.send("running")
                if task["action"] == "complete":
                    return {"candidates": self._cells.complete(task["code"])}
                data = self._cells.run(task["code"], is_exact=task["exact"])
            finally:
                self._is_running = False
        except BaseException as error:
            self._is_running = False
            return error_output(error)
        finally:
            # The code may have set a handler of its own.
            signal.signal(signal.SIGINT, self._interrupt)
            # `exit()` closes it.
            if getattr(sys.stdin, "closed", False):
                sys.stdin = io.StringIO()
            printed = "".join(stream.end() for stream in self._streams)
        if printed.rstrip() or not data:
            data["text/plain"] = printed.rstrip()
        output: dict[str, Any] = {"status": "ok", "data": data}
        if any(stream.was_cut for stream in self._streams):
            output["truncated"] = True
        return output

    def _report_left_files(self) -> None:
        try:
            self._jvm.reportLeftFiles(self._job)
        except Exception:  # The cell's own output or error is its result.
            traceback.print_exc()

    def _interrupt(self, *_: object) -> None:
        if self._is_running:
            raise KeyboardInterrupt


class _WithoutRootLogger(types.ModuleType):
    """The module ``logging``, whose ``exception`` does nothing."""

    def __getattr__(self, name: str) -> Any:
        return (lambda *_, **__: None) if name == "exception" else getattr(logging, name)


def _divert_py4j_logging(log: TextIO) -> None:
    """Clients parse what a cell prints, so a cell's logging must not show each call of the JVM."""
    logger = logging.getLogger("py4j")
    logger.propagate = False
    logger.setLevel(logging.WARNING)
    logger.addHandler(logging.StreamHandler(log))
    # Py4J logs an interrupt on the root logger, which would thereby be configured.
    vars(sys.modules["py4j.java_gateway"])["logging"] = _WithoutRootLogger("logging")


def _predefined(context: Any, jvm_session: Any) -> dict[str, Any]:
    from pyspark import cloudpickle
    from pyspark.sql import HiveContext, SparkSession, SQLContext
    from pyspark.streaming import StreamingContext

    classes: Any = SparkSession
    spark = classes(context, jvm_session)
    classes._instantiatedSession = classes._activeSession = spark
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        return {
            "spark": spark,
            "sc": context,
            "sqlContext": SQLContext(context, spark),
            "HiveContext": HiveContext,
            "StreamingContext": StreamingContext,
            "cloudpickle": cloudpickle,
        }


def _keep(output: dict[str, Any], task: dict[str, Any]) -> bool:
    """Writes the result file; whether the statement succeeded."""
    try:
        data = json.dumps(output, ensure_ascii=False).encode("utf-8", "replace")
        if len(data) > task["result_bytes_max"]:
            raise ValueError(f"the output has more than {task['result_bytes_max']} bytes")
    except ValueError as error:
        return _keep(error_output(error), task)
    with open(os.open(task["result"], os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
        file.write(data)
    return output.get("status") != "error"


def _end_with(driver: int) -> None:
    hangup = select.poll()
    hangup.register(driver, 0)
    with suppress(OSError):
        hangup.poll()
    os._exit(137)
