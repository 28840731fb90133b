"""Runs a script as ``__main__`` in a shared context."""

from __future__ import annotations

import atexit
import gc
import inspect
import io
import logging
import os
import runpy
import shutil
import sys
import tempfile
import threading
import traceback
from contextlib import suppress
from typing import Any, Iterable, Mapping

from pyspark import SparkContext
from pyspark.sql import SparkSession

from sparkjobserver import errors

# The parameters of SparkContext that stand for a setting.
_SETTINGS = {"master": "spark.master", "appName": "spark.app.name"}


def share_spark(attachment: Any, guest: Any) -> None:
    """``guest`` is the JVM's ``doyen.host.Guest``. This process runs no other job."""
    context = attachment.context
    session = SparkSession(context, guest.session())
    SparkSession._instantiatedSession = SparkSession._activeSession = session

    def configure(settings: Iterable[tuple[str, object]]) -> None:
        texts = {key: str(value) for key, value in settings if value is not None}
        for note in guest.configure(texts):
            print(f"doyen: {note}", file=sys.stderr)

    def get_session(builder: Any) -> Any:
        configure(builder._options.items())
        return session

    def get_context(conf: Any = None) -> Any:
        configure(conf.getAll() if conf is not None else [])
        return context

    signature = inspect.signature(SparkContext.__init__)

    def start_context(*arguments: Any, **named: Any) -> None:
        given = signature.bind(*arguments, **named).arguments
        get_context(given.get("conf"))
        configure((key, given.get(name)) for name, key in _SETTINGS.items())
        context.environment.update(given.get("environment") or {})
        for path in given.get("pyFiles") or []:
            context.addPyFile(path)

    start_session = SparkSession.__init__

    def wrap_session(self: Any, *arguments: Any, **named: Any) -> None:
        given = inspect.signature(start_session).bind(self, *arguments, **named).arguments
        configure(given.pop("options", {}).items())
        # PySpark's default would be the context's own session.
        start_session(self, context, given.get("jsparkSession") or guest.session())

    SparkSession.__init__ = wrap_session
    SparkSession.Builder.getOrCreate = get_session
    SparkContext.getOrCreate = staticmethod(get_context)
    SparkContext.__new__ = staticmethod(lambda *_arguments, **_named: context)
    SparkContext.__init__ = start_context


def run(task: Mapping[str, Any], temporary: str) -> dict[str, object]:
    """Returns the exit code that Python would have, with the exception that caused it."""
    folder = tempfile.mkdtemp(dir=temporary)
    script = shutil.copyfile(task["script"]["path"], os.path.join(folder, task["script"]["name"]))
    for file in task["files"]:
        name = file["alias"] or file["name"]
        with suppress(FileExistsError):  # The script itself, or a file that is listed twice.
            os.symlink(os.path.join(task["work"], name), os.path.join(folder, name))
    sys.argv = [script, *task["args"]]
    sys.path.insert(0, folder)
    # The fork server's handlers are not the script's.
    atexit._clear()
    atexit.register(logging.shutdown)
    outcome: dict[str, object] = {"exitCode": 0}
    try:
        runpy.run_path(script, run_name="__main__")
    except SystemExit as exit:
        outcome = _of_exit(exit.code)
    except BaseException as error:
        frames = error.__traceback__
        while frames is not None and frames.tb_frame.f_code.co_filename != script:
            frames = frames.tb_next
        traceback.print_exception(type(error), error, frames)
        outcome = {"exitCode": 1, "error": errors.describe(error)}
    # What an interpreter does at its end: it waits for threads, and then calls the handlers.
    threading._shutdown()  # type: ignore[attr-defined]
    atexit._run_exitfuncs()
    _flush_files()
    return outcome


def _flush_files() -> None:
    """This process ends without finalizers, which would write what open files have buffered."""
    for found in gc.get_objects():
        if issubclass(type(found), (io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom)):
            with suppress(ValueError, OSError):  # As a finalizer does.
                found.flush()


def _of_exit(code: object) -> dict[str, object]:
    if code is None or isinstance(code, int):
        return {"exitCode": (code or 0) % 256}
    print(code, file=sys.stderr)
    return {"exitCode": 1, "error": errors.describe(SystemExit(code))}
