"""The Python files of a job's class path, as archives for executors and paths to import from."""

from __future__ import annotations

import hashlib
import os
import re
import zipfile
import zlib
from importlib.machinery import EXTENSION_SUFFIXES
from typing import Mapping, NamedTuple, Sequence

from sparkjobserver import wheels

# Compiled here, in the fork server, and not by each job.
_ENDING = re.compile(r"\.py$")
_NO_WORD = re.compile(r"\W")


class BadPackageError(Exception):
    """An entry of the class path cannot be used; the message names it."""


class Package(NamedTuple):
    """An entry of the class path. ``folder`` is ``None`` for a source file."""

    name: str
    archive: str
    folder: str | None


def prepare(entries: Sequence[Mapping[str, str]], module: str) -> tuple[list[Package], str]:
    """The packages for entries with a ``name`` and a ``path``, and the module of the job's class.

    A source file is the module of its own name. The first one also stands in for ``module`` if no
    entry has that, so that the name of the upload does not matter.
    """
    names = {entry["path"]: _module_of(entry["name"]) for entry in entries if _is_source(entry)}
    folders = {entry["path"]: _unpack(entry) for entry in entries if entry["path"] not in names}
    provided = set(names.values())
    provided |= {_module_of(name) for folder in folders.values() for name in os.listdir(folder)}
    if names and module.split(".")[0] not in provided:
        first = next(iter(names))
        names[first] = module = module or names[first]

    def package(name: str, path: str) -> Package:
        return Package(name, _wrap(path, names[path]) if path in names else path, folders.get(path))

    return [package(entry["name"], entry["path"]) for entry in entries], module


def wrong_platform(packages: Sequence[Package]) -> str | None:
    """Names a package whose native code this Python cannot load."""
    for package in packages:
        foreign = wheels.foreign_extension(package.folder) if package.folder else None
        if foreign is not None:
            return (
                f"The package {package.name} is built for another Python or platform: it has "
                f"{foreign}, and this Python loads *{EXTENSION_SUFFIXES[0]}. Upload its wheel for "
                "this one."
            )
    return None


def own_archive(folder: str) -> str:
    """This package as one file, for the Python of tasks."""
    path = os.path.join(folder, "sparkjobserver.zip")
    if os.path.exists(path):
        return path
    source = os.path.dirname(os.path.abspath(__file__))
    names = [name for name in sorted(os.listdir(source)) if name.endswith(".py")]
    files = {f"sparkjobserver/{name}": os.path.join(source, name) for name in names}
    files["sitecustomize.py"] = os.path.join(source, "worker_site.py")
    return _write_once(path, files)


def _is_source(entry: Mapping[str, str]) -> bool:
    with open(entry["path"], "rb") as file:
        return file.read(4) != b"PK\x03\x04"


def _module_of(name: str) -> str:
    return _NO_WORD.sub("_", _ENDING.sub("", name.rsplit("/", 1)[-1]))


def _unpack(entry: Mapping[str, str]) -> str:
    name = entry["name"]
    try:
        return wheels.unpack(entry["path"])
    except (zipfile.BadZipFile, zlib.error, EOFError) as error:
        raise BadPackageError(
            f"the package {name} is not a complete wheel, egg or zip: {error}. "
            "Build and upload it again."
        ) from None
    # `zipfile` raises RuntimeError for encryption and for unknown kinds of compression.
    except (OSError, ValueError, RuntimeError) as error:
        raise BadPackageError(f"the package {name} cannot be unpacked: {error}") from None


def _wrap(path: str, module: str) -> str:
    *parents, last = module.split(".")
    files = {"/".join([*parents, f"{last}.py"]): path}
    for depth in range(1, len(parents) + 1):
        files["/".join([*parents[:depth], "__init__.py"])] = os.devnull
    # The JVM retires it with the source file, by the beginning of its name.
    return _write_once(f"{path}-{hashlib.sha256(module.encode()).hexdigest()[:16]}.zip", files)


def _write_once(path: str, files: Mapping[str, str]) -> str:
    """Spark compares content, so jobs that write it at the same time must write the same bytes."""
    if not os.path.exists(path):
        partial = f"{path}.{os.getpid()}"
        with zipfile.ZipFile(partial, "w") as archive:
            for name, source in files.items():
                with open(source, "rb") as file:
                    archive.writestr(zipfile.ZipInfo(name), file.read())
        os.rename(partial, path)
    return path
