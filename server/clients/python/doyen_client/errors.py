"""The exceptions of the client."""

from __future__ import annotations

from .models import Job


class DoyenError(Exception):
    """The base of all exceptions of this package."""


class RequestError(DoyenError):
    """A server refused the request, with the HTTP `status` and the decoded `body`.

    `code` tells errors of one status apart, as `in-use` or `token-expired` do.
    """

    def __init__(self, message: str, status: int, body: object = None, code: str = "other") -> None:
        super().__init__(message, status, body)
        self.status = status
        self.body = body
        self.code = code

    def __str__(self) -> str:
        return f"{self.args[0]} (HTTP {self.status})"


class NotFoundError(RequestError):
    """There is no such binary, context, class, job or data file."""


class AccessDeniedError(RequestError):
    """The login is missing or wrong, or lacks a permission."""


class QuotaExceededError(RequestError):
    """A quota of the user, or of one of the user's roles, has no room. Nothing was created."""


class UnavailableError(DoyenError):
    """No server took the request in time.

    It may have taken effect. To try again safely, pass `idempotency_key` to the same call.
    """

    def __init__(self, message: str, idempotency_key: str | None = None) -> None:
        super().__init__(message)
        self.idempotency_key = idempotency_key


class AmbiguousIdError(DoyenError):
    """The ids of several jobs begin with `prefix`. `candidates` has the newest of them."""

    def __init__(self, prefix: str, candidates: list[Job]) -> None:
        super().__init__(prefix, candidates)
        self.prefix = prefix
        self.candidates = candidates

    def __str__(self) -> str:
        jobs = "".join(f"\n  {job.id}  {job.status:8}  {job.title}" for job in self.candidates)
        return f"the ids of several jobs begin with {self.prefix}; give more of one, as in:{jobs}"


class IncompleteOutputError(DoyenError):
    """A part of an application's standard output is missing."""


class JobFailedError(DoyenError):
    """The `job` failed or was killed."""

    def __init__(self, job: Job) -> None:
        super().__init__(job)
        self.job = job

    def __str__(self) -> str:
        error = self.job.error
        # The class of the error is the same for every kill.
        reason = f": {error.message if self.job.status == 'KILLED' else error}" if error else ""
        return f"job {self.job.id} ended with status {self.job.status}{reason}"


class WaitTimeoutError(DoyenError, TimeoutError):
    """The `job` has not ended in time. It continues."""

    def __init__(self, job: Job) -> None:
        super().__init__(job)
        self.job = job

    def __str__(self) -> str:
        return f"job {self.job.id} is still {self.job.status}"
