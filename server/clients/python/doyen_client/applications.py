"""The files of an application."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit
from urllib.request import url2pathname

from .transport import Request, Transport

if TYPE_CHECKING:
    from .connection import StrPath

_URI = re.compile(r"(?!file:)[A-Za-z][A-Za-z0-9+.-]+:/")


def name_at_server(transport: Transport, file: StrPath) -> str:
    """Uploads a file of this host. A URI stays as it is."""
    text = os.fspath(file)
    if _URI.match(text):
        return text
    place, mark, alias = text.partition("#")
    path = Path(url2pathname(urlsplit(place).path) if place.startswith("file:") else place)
    if not path.is_file():
        raise FileNotFoundError(f"{path} is not a regular file")
    segments = ["applications", "files", path.name]
    stored = transport.call(Request("POST", segments, {}, path, "application/octet-stream")).json()
    return f"{stored['file']}{mark}{alias}"
