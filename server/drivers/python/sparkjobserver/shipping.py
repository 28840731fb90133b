"""Sends the Python packages of a job to its tasks."""

from __future__ import annotations

import os
from typing import Any, Sequence

from sparkjobserver import packages, wheels


def ship(class_path: Sequence[packages.Package], folder: str, context: Any, entry: Any) -> None:
    """As ``addPyFile`` does, with fewer calls of the JVM. ``folder`` has the driver's copies."""
    environment = context.environment
    archives = [package.archive for package in class_path]
    # Spark keeps Python workers for others of the same environment, with all that they imported.
    environment["DOYEN_PACKAGE"] = ",".join(map(os.path.basename, archives))
    unpacked = [os.path.basename(package.archive) for package in class_path if package.folder]
    if unpacked:
        environment[wheels.NAMES_VARIABLE] = ",".join(unpacked)
        environment[wheels.FOLDER_VARIABLE] = folder
        customize_workers(folder, context)
    if not is_local(context):
        archives.append(packages.own_archive(folder))
    # A worker puts each one before those that it has.
    for path in reversed(archives):
        entry.addPackage(path)
        context._python_includes.append(os.path.basename(path))


def customize_workers(folder: str, context: Any) -> None:
    """Has them run ``worker_site``: from an executor's working folder, or else the driver's own."""
    own = packages.own_archive(folder)
    paths = [
        os.path.basename(own),
        own,
        *context.environment.get("PYTHONPATH", "").split(os.pathsep),
    ]
    context.environment["PYTHONPATH"] = os.pathsep.join(dict.fromkeys(filter(None, paths)))


def is_local(context: Any) -> bool:
    return bool(context.master.partition("[")[0] == "local")
