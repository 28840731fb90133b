"""Reads `doyen[+https]://[USER:SECRET@]HOST[:PORT][/[CATALOG/]SCHEMA][?OPTION=VALUE&...]`.

The secret is a password or a token; a token needs no user. Without a host or a login, those of the
environment count, as for `Client`. The options are:

- `context`, `catalog`, `schema`, `time_limit`, `retry_for`, `ca_file`, `cert_file` and `key_file`,
  as for `dbapi.connect`;
- `server=HOST[:PORT]`, a further server, which may be repeated;
- `using`, the format of new tables;
- `spark.*`, a setting of each query.
"""

from __future__ import annotations

from typing import Any
from urllib.parse import urlsplit

from sqlalchemy import exc
from sqlalchemy.engine import URL

DEFAULT_PORT = 8090
_TEXTS = ("context", "catalog", "schema", "ca_file", "cert_file", "key_file", "using")
_SECONDS = ("time_limit", "retry_for")


def options(url: URL, scheme: str) -> dict[str, Any]:
    """The arguments of `dbapi.connect`, and `using`."""
    query = dict(url.normalized_query)
    found: dict[str, Any] = {**_servers(url, query.pop("server", ()), scheme), **_login(url)}
    catalog, _, schema = (url.database or "").rpartition("/")
    for name, value in (("catalog", catalog), ("schema", schema)):
        if value:
            query[name] = (*query.get(name, ()), value)
    for name, (value, *more) in query.items():
        if more:
            raise exc.ArgumentError(f"the URL gives {name} twice")
        if name.startswith("spark."):
            found.setdefault("conf", {})[name] = value
        elif name in _TEXTS:
            found[name] = value
        elif name in _SECONDS:
            found[name] = _seconds(name, value)
        else:
            known = ", ".join([*_TEXTS, *_SECONDS, "server", "spark.*"])
            raise exc.ArgumentError(f"the URL has the option {name}: expected one of {known}")
    return found


def _servers(url: URL, further: tuple[str, ...], scheme: str) -> dict[str, list[str]]:
    if not url.host:
        if further or url.port or scheme == "https":
            raise exc.ArgumentError("the URL needs a host; only doyen:// alone takes DOYEN_URL")
        return {}
    host = f"[{url.host}]" if ":" in url.host else url.host
    urls = [f"{scheme}://{host}:{url.port or DEFAULT_PORT}"]
    for server in further:
        try:
            if "/" in server:
                raise ValueError(server)
            port = "" if urlsplit(f"//{server}").port else f":{DEFAULT_PORT}"
        except ValueError:
            raise exc.ArgumentError("the option server is HOST or HOST:PORT") from None
        urls.append(f"{scheme}://{server}{port}")
    return {"urls": urls}


def _login(url: URL) -> dict[str, str | None]:
    secret = str(url.password) if url.password else None
    if url.username:
        return {"user": url.username, "password": secret}
    return {"token": secret} if secret else {}


def _seconds(name: str, value: str) -> float:
    if not value.replace(".", "", 1).isdecimal():
        raise exc.ArgumentError(f"the option {name} is {value!r}: expected a number of seconds")
    return float(value)
