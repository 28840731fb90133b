"""Runs a script as ``__main__`` in a shared context, and ends its process as Python does."""

from __future__ import annotations

import atexit
import builtins
import json
import os
import shutil
import sys
import tempfile
import threading
import time
import types
from importlib.machinery import SourceFileLoader
from typing import Any, Mapping

from sparkjobserver import errors, java_calls, working_folder


def run(task: Mapping[str, Any], guest: Any, temporary: str) -> int:
    """Returns the code with which Python must now exit. ``guest`` is the JVM's ``Guest``."""
    script = task.get("project", {}).get("script")
    if script is None:
        script = _place(task, guest.rootDirectory(), temporary)
        guest.watchScriptFolder(os.path.dirname(script))
    os.environ.update(task["env"])
    time.tzset()
    tempfile.tempdir = None
    sys.argv = [script, *task["args"]]
    # The context's working folder has the modules of other jobs, so it goes last.
    sys.path[:] = [os.path.dirname(script), *(at for at in sys.path if at != os.getcwd())]
    sys.path.append(os.getcwd())
    process = os.getpid()
    code, error = _execute(script, task, guest)
    if os.getpid() != process:
        return code
    # The interpreter would do this later, but both may still use Spark.
    threading._shutdown()  # type: ignore[attr-defined]
    atexit._run_exitfuncs()
    violation = guest.finish()
    if violation is not None and code == 0:
        code = 1
        error = {"message": violation, "errorClass": "doyen.host.NotExactException", "stack": ""}
    descriptor = os.open(task["result"], os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with open(descriptor, "w", encoding="utf-8") as file:
        json.dump({"exitCode": code, "error": error}, file)
    return code


def _place(task: Mapping[str, Any], root: str, temporary: str) -> str:
    """Copies the script into a folder that has its files too."""
    folder = tempfile.mkdtemp(dir=temporary)
    script: str = os.path.join(folder, task["script"]["name"])
    shutil.copyfile(task["script"]["path"], script)
    for name in set(os.listdir(root)) - {task["script"]["name"]}:
        os.symlink(os.path.realpath(os.path.join(root, name)), os.path.join(folder, name))
    return script


def _execute(script: str, task: Mapping[str, Any], guest: Any) -> tuple[int, dict[str, str] | None]:
    """The exit code, and the exception that caused it."""
    loader = SourceFileLoader("__main__", script)
    main = sys.modules["__main__"] = types.ModuleType("__main__")
    vars(main).update(__file__=script, __loader__=loader, __builtins__=builtins)
    if sys.version_info < (3, 15):
        vars(main).update(__cached__=None)
    try:
        code = compile(loader.get_data(script), script, "exec", dont_inherit=True)
        if task.get("project", {}).get("folder"):
            os.chdir(task["project"]["folder"])
            os.environ["PWD"] = os.getcwd()
        else:
            working_folder.enter(task, guest, code)
        java_calls.install(task["env"])
        exec(code, vars(main))
    except SystemExit as exit:
        if exit.code is None or isinstance(exit.code, int):
            return (exit.code or 0) % 256, None
        print(exit.code, file=sys.stderr)
        return 1, errors.describe(SystemExit(exit.code))
    except BaseException as error:
        frames = error.__traceback__.tb_next if error.__traceback__ else None
        sys.excepthook(type(error), error.with_traceback(frames), frames)
        return (130 if isinstance(error, KeyboardInterrupt) else 1), errors.describe(error)
    return 0, None
