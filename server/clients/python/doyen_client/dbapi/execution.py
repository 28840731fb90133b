"""Runs the jobs of one call, and kills the current one if the call is cancelled or interrupted."""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import Future

from ..client import Client
from ..errors import DoyenError, JobFailedError, UnavailableError
from ..rows import Rows
from ..transport import log
from .errors import OperationalError

# How long an interrupted call waits for the id of its job, after which the program may end.
SUBMISSION_GRACE = 5.0


class Execution:
    def __init__(self, client: Client) -> None:
        self._client = client
        self._lock = threading.Lock()
        self._is_cancelled = False
        self.job_id: str | None = None

    def run(self, submit: Callable[[], str]) -> Rows:
        with self._lock:
            if self._is_cancelled:
                raise OperationalError("the query was cancelled")
            self.job_id = None
        submitted: Future[str] = Future()
        # An interrupt in the middle of the request would lose the id of a job that then runs.
        thread = threading.Thread(target=self._submit, args=(submit, submitted), daemon=True)
        try:
            thread.start()
            return self._client.rows(submitted.result())
        except (JobFailedError, UnavailableError):
            raise
        except BaseException:
            self._abandon()
            if thread.is_alive():
                thread.join(SUBMISSION_GRACE)
            if thread.is_alive():
                log.warning("the query is still being submitted; it may run if this program ends")
            raise

    def cancel(self) -> None:
        """May be called from any thread. A job that is being submitted is killed once it exists."""
        with self._lock:
            self._is_cancelled = True
            job_id = self.job_id
        if job_id is not None:
            self._client.kill(job_id)

    def _submit(self, submit: Callable[[], str], submitted: Future[str]) -> None:
        try:
            job_id = submit()
        except Exception as error:
            submitted.set_exception(error)
            return
        with self._lock:
            self.job_id = job_id
            is_cancelled = self._is_cancelled
        if is_cancelled:
            self._abandon()
        submitted.set_result(job_id)

    def _abandon(self) -> None:
        try:
            self.cancel()
        except DoyenError as error:
            log.warning("job %s may still run, since it cannot be killed: %s", self.job_id, error)
