"""Quotas as a server reports them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True)
class Usage:
    """The use of one resource."""

    used: int
    limit: int | None
    """`None` if there is no limit."""


@dataclass(frozen=True)
class Quota:
    """The limits of a user or role, and its use."""

    kind: str
    """`user`, or `role`: its members share the limits."""
    name: str
    contexts: Usage
    jobs: Usage
    """Running and queued jobs."""
    bytes: Usage
    """Binaries, data files and applications' files."""

    @classmethod
    def from_json(cls, data: dict[str, Any]) -> Quota:
        resources = (data[name] for name in ("contexts", "jobs", "bytes"))
        usages = (Usage(resource["used"], resource["limit"]) for resource in resources)
        return cls(data["kind"], data["name"], *usages)
