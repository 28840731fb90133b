"""A client of Doyen that fails over between servers. Start with `Client`."""

from .client import Client
from .data import DataFile
from .errors import (
    AccessDeniedError,
    AmbiguousIdError,
    DoyenError,
    IncompleteOutputError,
    JobFailedError,
    NotFoundError,
    QuotaExceededError,
    RequestError,
    UnavailableError,
    WaitTimeoutError,
)
from .models import ApplicationFile, Binary, Context, ErrorInfo, Job
from .quotas import Quota
from .rows import Rows
from .sharing import BinaryVersion, Grant

__all__ = [
    "AccessDeniedError",
    "AmbiguousIdError",
    "ApplicationFile",
    "Binary",
    "BinaryVersion",
    "Client",
    "Context",
    "DataFile",
    "DoyenError",
    "ErrorInfo",
    "Grant",
    "IncompleteOutputError",
    "Job",
    "JobFailedError",
    "NotFoundError",
    "Quota",
    "QuotaExceededError",
    "RequestError",
    "Rows",
    "UnavailableError",
    "WaitTimeoutError",
]
