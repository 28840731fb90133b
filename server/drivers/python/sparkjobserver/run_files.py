"""Gives ``SparkFiles`` the root directory of one run, in its script and in its Python workers.

``doyen.host.FileLayout`` describes the folders.
"""

from __future__ import annotations

import os
import pkgutil
import sys
from contextlib import suppress
from typing import Any, Callable

from sparkjobserver import file_hooks

# The run's root directory on the driver. Spark pools workers by their environment, so this also
# gives each run its own.
ROOT_VARIABLE = "DOYEN_RUN_FILES"
# The script's working folder, in which the workers of a local master start.
FOLDER_VARIABLE = "DOYEN_RUN_FOLDER"
EXACT_VARIABLE = "DOYEN_RUN_IS_EXACT"


def use_root(root: str, may_borrow: Callable[[str], bool]) -> None:
    """``get`` also finds the files of other jobs, but the root directory does not list them."""
    from pyspark import SparkFiles

    def get(_class: type, filename: str) -> str:
        own, other = (os.path.abspath(os.path.join(at, filename)) for at in (root, _of_spark(root)))
        is_others = not os.path.exists(own) and os.path.exists(other)
        return other if is_others and may_borrow(filename) else own

    SparkFiles.get = classmethod(get)
    SparkFiles.getRootDirectory = classmethod(lambda _class: root)


def relative(root: str) -> str:
    """The place of a root directory in Spark's folder of files."""
    return os.path.relpath(root, _of_spark(root))


def activate_in_worker() -> None:
    """Runs when the Python of tasks starts."""
    root = os.environ.pop(ROOT_VARIABLE, None)
    if root is None:
        return
    may_borrow = EXACT_VARIABLE not in os.environ
    # An executor fetches files into its working folder.
    if os.path.isdir(relative(root)):
        root = os.path.abspath(relative(root))
        _work_in(root, may_borrow)
    elif os.path.isdir(os.environ[FOLDER_VARIABLE]):
        os.chdir(os.environ[FOLDER_VARIABLE])
    use_root(root, lambda _name: may_borrow)


def _work_in(root: str, may_borrow: bool) -> None:
    start = _of_spark(root)

    def find_in_start(path: str) -> Any:
        """Spark puts its files on Python's path as ``./NAME``."""
        if path != "." and (not path.startswith("./") or os.path.lexists(path)):
            raise ImportError(path)
        return pkgutil.get_importer(os.path.normpath(os.path.join(start, path)))

    def borrow(name: str) -> None:
        source = os.path.join(start, name)
        # A link leads to another run's file. The others are the context's or the cluster's.
        is_allowed = may_borrow or not os.path.islink(source)
        if is_allowed and os.path.exists(source) and not name.startswith("doyen-"):
            with suppress(FileExistsError):  # Another worker has borrowed it.
                os.symlink(source, os.path.join(root, name))

    os.chdir(root)
    sys.path_hooks.insert(0, find_in_start)
    file_hooks.watch(borrow)


def _of_spark(root: str) -> str:
    return os.path.dirname(os.path.dirname(root))
