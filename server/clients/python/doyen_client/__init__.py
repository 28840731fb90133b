"""A client of Doyen that fails over between servers. Start with `Client`."""

from .client import Client
from .errors import (
    AccessDeniedError,
    DoyenError,
    JobFailedError,
    NotFoundError,
    RequestError,
    UnavailableError,
    WaitTimeoutError,
)
from .models import Binary, Context, ErrorInfo, Job
from .rows import Rows

__all__ = [
    "AccessDeniedError",
    "Binary",
    "Client",
    "Context",
    "DoyenError",
    "ErrorInfo",
    "Job",
    "JobFailedError",
    "NotFoundError",
    "RequestError",
    "Rows",
    "UnavailableError",
    "WaitTimeoutError",
]
