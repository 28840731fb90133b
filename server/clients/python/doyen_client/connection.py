"""Where the servers are and how to log in: arguments first, then the environment."""

from __future__ import annotations

import base64
import ipaddress
import os
import re
import ssl
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import SplitResult, urlsplit

if TYPE_CHECKING:
    from typing import Union

    StrPath = Union[str, os.PathLike[str]]

DEFAULT_URL = "http://127.0.0.1:8090"


def servers(urls: str | Sequence[str] | None) -> list[SplitResult]:
    if urls is None:
        urls = os.environ.get("DOYEN_URL") or DEFAULT_URL
    found = [_server(url.strip()) for url in (urls.split(",") if isinstance(urls, str) else urls)]
    if not found:
        raise ValueError("expected the URL of at least one server")
    return found


def _server(url: str) -> SplitResult:
    if "@" in url:
        raise ValueError("a URL must not hold a login: pass user= and password=")
    parts = urlsplit(url.rstrip("/"))
    is_server = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0
    if not is_server or parts.query or parts.fragment:
        raise ValueError(f"{url!r}: expected http://HOST:PORT or https://HOST:PORT")
    return parts


def is_exposed(server: SplitResult) -> bool:
    """Whether what is sent to this server can be read on the network."""
    try:
        is_loopback = ipaddress.ip_address(server.hostname or "").is_loopback
    except ValueError:
        is_loopback = server.hostname == "localhost"
    return server.scheme == "http" and not is_loopback


def authorization(token: str | None, user: str | None, password: str | None) -> str | None:
    """The value of the `Authorization` header."""
    if token is not None and user is not None:
        raise ValueError("pass either token= or user=")
    if token is None and user is None and password is None:
        token = _secret("DOYEN_TOKEN")
    if token is not None:
        token = token.strip()
        if not (token and token.isascii() and token.isprintable()):
            raise ValueError("a token must be one line of printable text")
        return f"Bearer {token}"
    user = user or os.environ.get("DOYEN_USER")
    password = password or _secret("DOYEN_PASSWORD")
    if not user and not password:
        return None
    if not user or not password or ":" in user:
        raise ValueError("a login needs a user name without a colon, and a password")
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


def _secret(name: str) -> str | None:
    """From the variable, else from the file in `<variable>_FILE`."""
    value, path = os.environ.get(name), os.environ.get(f"{name}_FILE")
    if value or not path:
        return value or None
    data = Path(path).read_bytes()
    try:
        return re.sub(r"[\r\n]\s*\Z", "", data.decode(_encoding(data)))
    except UnicodeDecodeError:
        # The exception would show the secret.
        raise ValueError(f"{path} is not valid UTF-8 (is it Latin-1?): save it as UTF-8") from None


def _encoding(data: bytes) -> str:
    if data.startswith((b"\xff\xfe", b"\xfe\xff")):
        return "utf-16"
    return {0: "utf-16-be", 1: "utf-16-le"}.get(data.find(0), "utf-8-sig")


def tls(
    ca_file: StrPath | None, cert_file: StrPath | None, key_file: StrPath | None
) -> ssl.SSLContext:
    ca_file = ca_file or os.environ.get("DOYEN_CA_FILE")
    cert_file = cert_file or os.environ.get("DOYEN_CERT_FILE")
    key_file = key_file or os.environ.get("DOYEN_KEY_FILE")
    if key_file and not cert_file:
        raise ValueError("key_file needs cert_file")
    try:
        context = ssl.create_default_context(cafile=os.fspath(ca_file) if ca_file else None)
        if cert_file:
            context.load_cert_chain(cert_file, key_file or None)
    except OSError as error:
        # The message of `ssl` names no file.
        files = [Path(file) for file in (ca_file, cert_file, key_file) if file]
        for file in files:
            if os.access(file, os.R_OK) and file.is_file() and b"-\0-\0-" in file.read_bytes():
                raise ValueError(f"{file} is in UTF-16: save it as UTF-8") from error
        names = ", ".join(map(str, files))
        raise ValueError(f"cannot load the PEM files {names}: {error}") from error
    return context
