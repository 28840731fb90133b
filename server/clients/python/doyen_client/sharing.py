"""Grants, and the versions of a binary."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from typing import Literal

from .models import _time
from .transport import Request, Transport, log

ObjectKind = Literal["context", "binary", "data"]
Right = Literal["see", "use"]

_ROOTS = {"context": "contexts", "binary": "binaries", "data": "data"}


@dataclass(frozen=True)
class Grant:
    """The right of a user or of a role."""

    right: Right
    user: str | None = None
    role: str | None = None


@dataclass(frozen=True)
class BinaryVersion:
    """One upload of a binary. A job names the version that it ran by `sha256`."""

    sha256: str
    type: str
    size: int
    """In bytes."""
    upload_time: datetime
    uploader: str | None
    """`None` if it was uploaded without a login, or by an older release."""


class Sharing:
    """The calls of `Client` for grants and versions."""

    _transport: Transport

    def versions(self, binary: str) -> list[BinaryVersion]:
        """The last 50 versions of a binary, newest first."""
        found = self._transport.call(Request("GET", ["binaries", binary, "versions"])).json()
        return [
            BinaryVersion(
                sha256=version["sha256"],
                type=version["binary-type"],
                size=version["bytes"],
                upload_time=_time(version["upload-time"]),
                uploader=version.get("uploader"),
            )
            for version in found
        ]

    def share(
        self,
        kind: ObjectKind,
        name: str,
        right: Right,
        *,
        user: str | None = None,
        role: str | None = None,
    ) -> None:
        """Gives a user or a role a right to a context, binary or data file, in place of its last.

        A job in a shared context runs with the settings and credentials of that context.
        """
        query = {**_grantee(user, role), "right": right}
        self._change(kind, name, Request("POST", _path(kind, name), query))

    def unshare(
        self, kind: ObjectKind, name: str, *, user: str | None = None, role: str | None = None
    ) -> None:
        """Revokes the grant of a user or a role. Raises `NotFoundError` if there is none."""
        response = self._transport.send(Request("DELETE", _path(kind, name), _grantee(user, role)))
        # An attempt whose response was lost may have revoked it.
        if not (response.status == 404 and response.is_repeat):
            response.success()

    def hand_over(
        self, kind: ObjectKind, name: str, *, user: str | None = None, role: str | None = None
    ) -> None:
        """Makes a user or a role the owner of an object. The former owner keeps no right."""
        self._change(kind, name, Request("PUT", _path(kind, name, "owner"), _grantee(user, role)))

    def _change(self, kind: ObjectKind, name: str, request: Request) -> None:
        for warning in self._transport.call(request).json().get("warnings", []):
            log.warning("%s %s: %s", kind, name, warning)

    def grants(self, kind: ObjectKind, name: str) -> list[Grant]:
        """The grants of an object. Others than its owner get only those that apply to them."""
        found = self._transport.call(Request("GET", _path(kind, name))).json()["grants"]
        return [Grant(grant["right"], grant.get("user"), grant.get("role")) for grant in found]


def _path(kind: ObjectKind, name: str, below: str = "grants") -> list[str]:
    if kind not in _ROOTS:
        raise ValueError(f"{kind!r} cannot be shared: expected one of {', '.join(_ROOTS)}")
    return [_ROOTS[kind], name, below]


def _grantee(user: str | None, role: str | None) -> dict[str, object]:
    if (user is None) == (role is None):
        raise ValueError("pass either user= or role=")
    return {"user": user, "role": role}
