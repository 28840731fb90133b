"""The files of an application."""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path
from urllib.parse import urlsplit
from urllib.request import url2pathname

from .transport import Request, Transport

_URI = re.compile(r"(?!file:)[A-Za-z][A-Za-z0-9+.-]+:/")


def names_at_server(transport: Transport, files: Iterable[str]) -> dict[str, str]:
    """Uploads the files of this host, and returns what names each. A URI stays as it is."""
    names = {file: file for file in files}
    local = {file: _path(file) for file in names if not _URI.match(file)}
    # If one is too large, no other is sent in vain.
    for file, path in sorted(local.items(), key=lambda item: -item[1].stat().st_size):
        segments = ["applications", "files", path.name]
        response = transport.call(Request("POST", segments, {}, path, "application/octet-stream"))
        _, mark, alias = file.partition("#")
        names[file] = f"{response.json()['file']}{mark}{alias}"
    return names


def _path(text: str) -> Path:
    place = text.partition("#")[0]
    path = Path(url2pathname(urlsplit(place).path) if place.startswith("file:") else place)
    if not path.is_file():
        raise FileNotFoundError(f"{path} is not a regular file")
    return path
