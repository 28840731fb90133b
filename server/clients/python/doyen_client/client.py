"""The calls of the client."""

from __future__ import annotations

import json
import os
import time
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

from . import applications, connection, data, fetched, following, logs, lookup, projects
from .data import DataFile
from .errors import DoyenError, JobFailedError, NotFoundError, RequestError, WaitTimeoutError
from .models import ApplicationFile, Binary, Context, Job
from .quotas import Quota
from .rows import Rows, parameter
from .sharing import Sharing
from .transport import Request, Transport, log

if TYPE_CHECKING:
    from .connection import StrPath
    from .lookup import Moment

BinaryKind = Literal["jar", "wheel", "egg", "python", "executable"]

_CONTENT_TYPES = {
    "jar": "application/java-archive",
    "wheel": "application/python-wheel",
    "egg": "application/python-egg",
    "python": "text/x-python",
    "executable": "application/x-executable",
}
_KINDS = {".jar": "jar", ".whl": "wheel", ".egg": "egg", ".zip": "egg", ".py": "python"}
_PAGE_JOBS = 1000


class Client(Sharing):
    """Calls a Doyen cluster. Threads can share one client.

    A request goes to the server that answered last. If that fails, the others are tried in turn for
    `retry_for` seconds, and then `UnavailableError` is raised. Contexts and jobs are created with
    an idempotency key, so a repeated request creates nothing twice. A refusal is a `RequestError`.

    Arguments that are left out come from the environment, as with the `doyen` command: `DOYEN_URL`
    (separated by commas), `DOYEN_TOKEN` or `DOYEN_TOKEN_FILE`, `DOYEN_USER`, `DOYEN_PASSWORD` or
    `DOYEN_PASSWORD_FILE`, `DOYEN_CA_FILE`, `DOYEN_CERT_FILE` and `DOYEN_KEY_FILE`.

    A `job_id` may be the beginning of an id. If several of the caller's jobs have it,
    `AmbiguousIdError` is raised.
    """

    def __init__(
        self,
        urls: str | Sequence[str] | None = None,
        *,
        token: str | None = None,
        user: str | None = None,
        password: str | None = None,
        ca_file: StrPath | None = None,
        cert_file: StrPath | None = None,
        key_file: StrPath | None = None,
        retry_for: float = 60,
    ) -> None:
        servers = connection.servers(urls)
        authorization = connection.authorization(token, user, password)
        if authorization and any(map(connection.is_exposed, servers)):
            log.warning("the login is sent unencrypted; use https://")
        uses_tls = any(server.scheme == "https" for server in servers)
        tls = connection.tls(ca_file, cert_file, key_file) if uses_tls else None
        self._transport = Transport(servers, authorization, tls, retry_for)

    def upload(
        self, file: StrPath, name: str | None = None, *, kind: BinaryKind | None = None
    ) -> str:
        """Stores a file as the newest version of a binary, and returns the binary's name.

        The default name is the file's without its extension; of a wheel, the distribution's. The
        default kind follows from the extension and the first bytes.
        """
        path = Path(file)
        if not path.is_file():
            raise FileNotFoundError(f"{path} is not a regular file")
        if name is None:
            name = path.stem.partition("-")[0] if path.suffix == ".whl" else path.stem
        content_type = _CONTENT_TYPES.get(kind or _kind_of(path))
        if content_type is None:
            raise ValueError(f"{path}: pass kind=, one of {', '.join(_CONTENT_TYPES)}")
        response = self._transport.call(Request("POST", ["binaries", name], {}, path, content_type))
        for warning in response.json().get("warnings", []):
            log.warning("%s: %s", path, warning)
        return name

    def binaries(self) -> list[Binary]:
        """The newest version of each binary."""
        return [Binary.from_json(*item) for item in self._get("binaries").items()]

    def delete_binary(self, name: str) -> None:
        """Deletes all versions of a binary."""
        self._delete(Request("DELETE", ["binaries", name]))

    def upload_data(self, file: StrPath, prefix: str | None = None) -> str:
        """Stores a file for jobs, and returns its name: `prefix`, or the file's, with the time."""
        return data.upload(self._transport, Path(file), prefix)

    def data_files(self) -> list[DataFile]:
        """The data files, oldest first."""
        return data.listed(self._transport)

    def read_data(self, name: str) -> bytes:
        """The content of a data file."""
        return b"".join(data.chunks(self._transport, name))

    def download_data(self, name: str, file: StrPath) -> None:
        """Saves a data file of any size as `file`, which appears only when it is complete."""
        data.save(self._transport, name, Path(file))

    def delete_data(self, name: str) -> None:
        """Deletes a data file."""
        self._delete(Request("DELETE", ["data", name]))

    def quotas(self) -> list[Quota]:
        """The caller's quota and those of its roles; with `all-users`, everybody's."""
        return [Quota.from_json(quota) for quota in self._get("quotas")]

    def contexts(self) -> list[str]:
        """The names of the live contexts, newest first."""
        return list(self._get("contexts"))

    def context(self, name: str) -> Context:
        """The live context of this name, or else the last one."""
        return Context.from_json(self._get("contexts", name))

    def create_context(
        self,
        name: str,
        settings: Mapping[str, Any] | None = None,
        *,
        config: Mapping[str, Any] | str | None = None,
        idempotency_key: str | None = None,
    ) -> None:
        """Creates a context and waits until it runs.

        `settings` are nested, or have keys such as `spark.executor.memory`. They are sent in the
        URL, so put secrets into the block `spark.context-settings` of `config`, which wins.
        """
        key = _key(idempotency_key)
        query = dict(_flattened(settings or {}))
        request = Request("POST", ["contexts", name], query, _body(config), idempotency_key=key)
        for warning in self._transport.call(request).json().get("warnings", []):
            log.warning("context %s: %s", name, warning)

    def delete_context(self, name: str, *, force: bool = False) -> None:
        """Stops a context with its jobs, and waits until it has ended."""
        if self._delete(Request("DELETE", ["contexts", name], {"force": force or None})) == 202:
            while self.context(name).state == "STOPPING":
                time.sleep(0.5)

    def submit(
        self,
        binaries: str | Sequence[str],
        main_class: str,
        config: Mapping[str, Any] | str | None = None,
        *,
        context: str | None = None,
        callback_url: str | None = None,
        idempotency_key: str | None = None,
    ) -> str:
        """Starts a job and returns its id.

        `binaries` are names of uploads, or URIs. `config` is a nested mapping, or HOCON text.
        Without `context` the job gets an ad-hoc context. Calls with the same `idempotency_key`
        return the same job; the default is a random key.
        """
        if context == "":
            raise ValueError("expected the name of a context, or None for an ad-hoc one")
        query = {
            "cp": binaries if isinstance(binaries, str) else ",".join(binaries),
            "mainClass": main_class,
            "context": context,
            "callbackUrl": callback_url,
        }
        key = _key(idempotency_key)
        return self._submit(Request("POST", ["jobs"], query, _body(config), idempotency_key=key))

    def rerun(
        self,
        job_id: str,
        *,
        context: str | None = None,
        callback_url: str | None = None,
        idempotency_key: str | None = None,
    ) -> str:
        """Starts one of the caller's jobs again, and returns the new job's id.

        It has the same versions of its binaries, class, configuration and context; `NotFoundError`
        names what is gone. `context` is a running context to use instead.
        """
        if context == "":
            raise ValueError("expected the name of a context, or None for the job's")
        segments = ["jobs", lookup.whole_id_to_change(self._transport, job_id), "rerun"]
        query = {"context": context, "callbackUrl": callback_url}
        return self._submit(Request("POST", segments, query, idempotency_key=_key(idempotency_key)))

    def submit_application(
        self,
        file: StrPath,
        args: Sequence[StrPath] = (),
        *,
        main_class: str | None = None,
        conf: Mapping[str, Any] | None = None,
        jars: Sequence[StrPath] = (),
        py_files: Sequence[StrPath] = (),
        files: Sequence[StrPath] = (),
        archives: Sequence[StrPath] = (),
        project: StrPath | None = None,
        requirements: Sequence[str] = (),
        fetch: Sequence[StrPath] = (),
        env: Mapping[str, str] | None = None,
        supervise: bool = False,
        retry_lost: bool = False,
        time_limit: float | None = None,
        grace_period: float | None = None,
        context: str | None = None,
        callback_url: str | None = None,
        idempotency_key: str | None = None,
    ) -> str:
        """Starts a jar's `main` or a Python script, as `spark-submit` does. Returns the job's id.

        Paths are uploaded, and URIs are read where it runs. `conf` has the other options, such as
        `spark.driver.memory` and `spark.jars.packages`. Without `context` the application starts
        Spark itself. `wait` raises `JobFailedError` unless its exit code is 0.

        `project` is a folder to run in, with its requirements; `file` may be a path in it.
        `requirements` are more packages, and `fetch` has the relative paths to keep for `fetch()`.

        `env` has variables for its driver. With `supervise` it runs again when it fails, and with
        `retry_lost` only when its driver or host is lost. It fails after running for `time_limit`
        seconds. When it is killed, it has `grace_period` seconds to stop.
        """
        key = _key(idempotency_key)
        lists = {"jars": jars, "pyFiles": py_files, "files": files, "archives": archives}
        if any(isinstance(items, str) for items in (args, *lists.values())):
            raise TypeError("args, jars, py_files, files and archives are lists, not strings")
        if isinstance(requirements, str) or isinstance(fetch, str):
            raise TypeError("requirements and fetch are lists, not strings")
        main = os.fspath(file)
        script = None if project is None else projects.script_in(Path(project), main)
        texts = {name: [os.fspath(item) for item in items] for name, items in lists.items()}
        sent = chain([] if script else [main], *texts.values())
        stored = applications.names_at_server(self._transport, sent)
        body: dict[str, object] = {
            "file": script or stored[main],
            "class": main_class,
            "args": [os.fspath(argument) for argument in args],
            "conf": {
                name: str(value).lower() if isinstance(value, bool) else str(value)
                for name, value in _flattened(conf or {})
                if value is not None
            },
            "context": context,
        }
        # An older server refuses these fields, so they are sent only if they are used.
        if project is not None:
            body["project"] = projects.name_at_server(self._transport, Path(project), script, fetch)
        if requirements:
            body["requirements"] = list(requirements)
        if fetch:
            body["fetch"] = [Path(path).as_posix() for path in fetch]
        if env:
            body["env"] = dict(env)
        if supervise:
            body["supervise"] = True
        if retry_lost:
            body["retryLost"] = True
        if callback_url is not None:
            body["callbackUrl"] = callback_url
        for field, seconds in (("gracePeriod", grace_period), ("timeLimit", time_limit)):
            if seconds is not None:
                body[field] = _duration(seconds)
        for name, items in texts.items():
            body[name] = [stored[item] for item in items]
        request = Request("POST", ["applications"], {}, _body(body), idempotency_key=key)
        return self._submit(request)

    def fetch(self, job_id: str, folder: StrPath = ".", *, overwrite: bool = False) -> list[Path]:
        """Saves the output of an ended application below `folder`, and returns its paths.

        A path that exists raises `FileExistsError`; with `overwrite` it is replaced as a whole. If
        the run has not written a path, `DoyenError` is raised after the others are saved.
        """
        return fetched.save(self._transport, self._id(job_id), Path(folder), overwrite)

    def application_files(self) -> list[ApplicationFile]:
        """The files that the caller has uploaded for applications in the last day, newest first."""
        return [ApplicationFile.from_json(file) for file in self._get("applications", "files")]

    def delete_application_file(self, sha256: str) -> None:
        """Deletes one of them, which frees its room in a quota. Applications that use it go on."""
        self._delete(Request("DELETE", ["applications", "files"], {"sha256": sha256}))

    def wait(
        self,
        job_id: str,
        *,
        timeout: float | None = None,
        on_progress: Callable[[Job], object] | None = None,
    ) -> Job:
        """Returns the job once it has finished. `on_progress` gets it after each poll until then.

        Raises `JobFailedError` if it fails or is killed, and `WaitTimeoutError` after `timeout`
        seconds, which leaves it running.
        """
        deadline = time.monotonic() + (float("inf") if timeout is None else timeout)
        job_id, interval = self._id(job_id), 0.02
        while not (job := self.job(job_id)).has_ended:
            if on_progress:
                on_progress(job)
            left = deadline - time.monotonic()
            if left <= 0:
                raise WaitTimeoutError(job)
            time.sleep(min(interval, left))
            interval = min(interval * 1.5, 1.0)
        if job.status != "FINISHED":
            raise JobFailedError(job)
        return job

    def follow(
        self,
        job_id: str,
        *,
        timeout: float | None = None,
        on_line: Callable[[str], object] | None = None,
    ) -> Job:
        """Like `wait`, and passes each line of the log to `on_line`; by default to standard error.

        Ctrl-C does not kill the job; a warning says what became of it.
        """
        job_id = self._id(job_id)
        deadline = None if timeout is None else time.monotonic() + timeout
        with following.reporting_interrupts(self._transport, job_id):
            following.show_log(self._transport, job_id, deadline, on_line)
            left = None if deadline is None else deadline - time.monotonic()
            return self.wait(job_id, timeout=left)

    def run(
        self,
        binaries: str | Sequence[str],
        main_class: str,
        config: Mapping[str, Any] | str | None = None,
        *,
        context: str | None = None,
        timeout: float | None = None,
        idempotency_key: str | None = None,
        follow: bool = False,
    ) -> Any:
        """`submit`, then `wait` or `follow`. Returns the job's result."""
        job_id = self.submit(
            binaries, main_class, config, context=context, idempotency_key=idempotency_key
        )
        return (self.follow if follow else self.wait)(job_id, timeout=timeout).result

    def submit_sql(
        self,
        sql: str,
        parameters: Mapping[str, object] | None = None,
        *,
        context: str | None = None,
        conf: Mapping[str, str | float] | None = None,
        variables: Mapping[str, str | float] | None = None,
        env: Mapping[str, str] | None = None,
        time_limit: float | None = None,
        callback_url: str | None = None,
        idempotency_key: str | None = None,
    ) -> str:
        """Starts a query and returns its job's id. `parameters` are the values of `:name`.

        `conf` has settings of its session. `variables` and `env` are the values of `${name}` and
        `${env:NAME}`, which Spark writes into the text. It fails after running for `time_limit`
        seconds.

        Without `context` it runs in the caller's own, whose start the first call waits for.
        """
        if context == "":
            raise ValueError("expected the name of a context, or None for the caller's own")
        values = {name: parameter(name, value) for name, value in (parameters or {}).items()}
        session = {"conf": conf, "variables": variables, "env": env}
        given: dict[str, object] = {field: dict(pairs) for field, pairs in session.items() if pairs}
        if time_limit is not None:
            given["timeLimit"] = _duration(time_limit)
        body = _body({"sql": sql, "parameters": values, **given})
        segments = ["sql"] if context is None else ["contexts", context, "sql"]
        query = {"callbackUrl": callback_url}
        request = Request("POST", segments, query, body, "application/json", _key(idempotency_key))
        try:
            return self._submit(request)
        except RequestError as error:
            if context is None and error.status in (404, 405) and "context" not in str(error):
                remedy = "a server without contexts for each user needs the name of one as context="
                error.args = (f"{error.args[0].rstrip('.')}; {remedy}", *error.args[1:])
            raise

    def rows(self, job_id: str, *, timeout: float | None = None) -> Rows:
        """Waits for a query as `wait` does, and returns the rows of its last statement."""
        job_id = self._id(job_id)
        result = self.wait(job_id, timeout=timeout).result
        if not (isinstance(result, dict) and "rowCount" in result):
            raise DoyenError(f"job {job_id} is no query")
        warnings = result.get("warnings", [])
        for warning in warnings:
            log.warning("job %s: %s", job_id, warning)
        return Rows(self._transport, job_id, result["rowCount"], warnings)

    def sql(
        self,
        sql: str,
        parameters: Mapping[str, object] | None = None,
        *,
        context: str | None = None,
        conf: Mapping[str, str | float] | None = None,
        variables: Mapping[str, str | float] | None = None,
        env: Mapping[str, str] | None = None,
        time_limit: float | None = None,
        timeout: float | None = None,
        idempotency_key: str | None = None,
    ) -> Rows:
        """`submit_sql`, then `rows`."""
        job_id = self.submit_sql(
            sql,
            parameters,
            context=context,
            conf=conf,
            variables=variables,
            env=env,
            time_limit=time_limit,
            idempotency_key=idempotency_key,
        )
        return self.rows(job_id, timeout=timeout)

    def job(self, job_id: str) -> Job:
        """A job, with its result if it has finished."""
        return Job.from_json(self._get("jobs", self._id(job_id)))

    def jobs(
        self,
        *,
        status: str | None = None,
        context: str | None = None,
        user: str | None = None,
        since: Moment | None = None,
        until: Moment | None = None,
        limit: int | None = 50,
    ) -> Iterator[Job]:
        """Yields jobs without results, newest first, page by page. `limit=None` yields all.

        `since` and `until` take a datetime, a date in UTC, a timedelta before now, or text such as
        `2026-01-31 06:00` (UTC) or `24h`.
        """
        query: dict[str, object] = {"status": status, "context": context, "user": user}
        query.update(since=lookup.time_text(since), until=lookup.time_text(until))
        while limit is None or limit > 0:
            query["limit"] = min(limit or _PAGE_JOBS, _PAGE_JOBS)
            response = self._transport.call(Request("GET", ["jobs"], query))
            page = response.json()
            yield from map(Job.from_json, page)
            limit = None if limit is None else limit - len(page)
            query["cursor"] = response.headers["Doyen-Next-Cursor"]
            if query["cursor"] is None:
                return

    def kill(self, job_id: str) -> Job:
        """Kills a job, and returns it once it has ended; its status says how."""
        job_id = lookup.whole_id_to_change(self._transport, job_id)
        try:
            self._transport.call(Request("DELETE", ["jobs", job_id]))
        except NotFoundError:
            log.debug("job %s has already ended, or is unknown", job_id)
        return self.job(job_id)

    def job_log(self, job_id: str, *, follow: bool = False) -> Iterator[str]:
        """Yields the lines of a job's log; with `follow`, until the job has ended."""
        return logs.lines(logs.chunks(self._transport, ["jobs", self._id(job_id), "log"], follow))

    def job_output(
        self, job_id: str, stream: Literal["stdout", "stderr"] = "stdout", *, follow: bool = False
    ) -> Iterator[bytes]:
        """Yields one stream of an application, byte for byte; with `follow`, until it has ended.

        If standard output lacks a part, `IncompleteOutputError` is raised after the rest. Where the
        streams were not kept apart, as by earlier releases, `stdout` is the log, with a warning.
        """
        segments = ["jobs", self._id(job_id), "log"]
        return logs.chunks(self._transport, segments, follow, stream=stream)

    def context_log(self, name: str, *, follow: bool = False) -> Iterator[str]:
        """Yields the lines of a context's log; with `follow`, until the context has ended."""
        return logs.lines(logs.chunks(self._transport, ["contexts", name, "log"], follow))

    def cluster(self) -> dict[str, Any]:
        """One server's view of the cluster, as `GET /cluster` has it."""
        return dict(self._get("cluster"))

    def _get(self, *segments: str) -> Any:
        return self._transport.call(Request("GET", segments)).json()

    def _id(self, job_id: str) -> str:
        return lookup.whole_id(self._transport, job_id)

    def _submit(self, request: Request) -> str:
        response = self._transport.call(request)
        if "Warning" in response.headers:
            log.warning("%s", response.headers["Warning"])
        job_id, earlier = str(response.json()["jobId"]), response.headers["Doyen-Submitted"]
        if earlier and not response.is_repeat:
            log.warning("found job %s, submitted at %s with this idempotency key", job_id, earlier)
        return job_id

    def _delete(self, request: Request) -> int:
        response = self._transport.send(request)
        # An attempt whose response was lost may have deleted it.
        if not (response.is_repeat and isinstance(response.error(), NotFoundError)):
            response.success()
        return response.status


def _kind_of(path: Path) -> str:
    with path.open("rb") as file:
        head = file.read(256)
    is_program = head.startswith((b"#!", b"\x7fELF"))
    kind = _KINDS.get(path.suffix.lower(), "")
    if is_program and (not kind or (kind == "python" and os.access(path, os.X_OK))):
        return "executable"
    # The server says what is wrong with a script that has something before its `#!`.
    is_script = head.translate(None, b"\0\xef\xbb\xbf\xfe\xff").lstrip().startswith(b"#!")
    return kind or ("executable" if is_script else "")


def _flattened(settings: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, object]]:
    """Each value with its dotted name. A list is joined with commas."""
    for key, value in settings.items():
        name = f"{prefix}{key}"
        if isinstance(value, Mapping):
            yield from _flattened(value, f"{name}.")
        elif not isinstance(value, (list, tuple)):
            yield name, value
        else:
            is_plain = all(isinstance(item, (str, int, float, os.PathLike)) for item in value)
            # The server does not split `python.paths` at commas.
            if not is_plain or (name == "python.paths" and len(value) > 1):
                raise ValueError(f"{name}: a URL cannot carry this list; pass it in config=")
            items = (str(item).lower() if isinstance(item, bool) else str(item) for item in value)
            yield name, ",".join(items)


def _duration(seconds: float) -> str:
    return f"{round(seconds * 1000)}ms"


def _key(given: str | None) -> str:
    if given is None:
        return str(uuid.uuid4())
    if not (given.strip() and len(given) <= 255 and given.isascii() and given.isprintable()):
        raise ValueError("an idempotency key has 1 to 255 printable ASCII characters")
    return given


def _body(config: Mapping[str, Any] | str | None) -> bytes:
    if config is None or isinstance(config, str):
        return (config or "").encode()
    return json.dumps(dict(config), allow_nan=False).encode()
