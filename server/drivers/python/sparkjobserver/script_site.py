"""Is shipped as ``sitecustomize`` to the script of an application in a context of its own.

Spark's ``PythonRunner`` merges a script's standard error into its standard output. This gives the
script the application's pipes instead, which lie beside this module's archive.
"""

import errno
import os
import sys


def redirect(pipe: str, descriptor: int) -> None:
    """Fails with ``ENXIO`` if nobody reads the pipe."""
    opened = os.open(pipe, os.O_WRONLY | os.O_NONBLOCK)
    os.set_blocking(opened, True)
    os.dup2(opened, descriptor)
    os.close(opened)


def use_pipes(folder: str) -> None:
    """Makes the pipes in this folder the standard output and error of this process."""
    redirect(os.path.join(folder, "stdout"), 1)
    redirect(os.path.join(folder, "stderr"), 2)


def _separate(archive: str) -> None:
    # The script's own children keep the streams that it gives them.
    sys.path[:] = [path for path in sys.path if path != archive]
    paths = os.environ["PYTHONPATH"].split(os.pathsep)
    others = [path for path in paths if os.path.normpath(path) != archive]
    os.environ["PYTHONPATH"] = os.pathsep.join(others)
    # The workers of a local master have this module on their path too.
    is_script = {"PYSPARK_GATEWAY_PORT", "SPARK_REMOTE"} & os.environ.keys()
    if is_script and os.path.sameopenfile(1, 2):
        folder = os.path.dirname(archive)
        try:
            # In cluster mode the JVM reads this one, and gives the cluster manager a copy.
            redirect(os.path.join(folder, "script-stderr"), 2)
        except OSError as error:
            if error.errno != errno.ENXIO:
                raise
            use_pipes(folder)


if __name__ == "sitecustomize":
    _separate(os.path.dirname(__file__))
    # This module hides the installation's own. Python ignores the error if there is none.
    del sys.modules[__name__]
    __import__(__name__)
