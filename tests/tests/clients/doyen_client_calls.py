"""Every call of doyen_client, against the server in DOYEN_URL. The working directory has jobs."""

from __future__ import annotations

import contextlib
import io
import signal
import socket
import unittest
from datetime import datetime, timedelta, timezone
from pathlib import Path
from unittest import mock

import doyen_client
from doyen_client import (
    AmbiguousIdError,
    Client,
    Job,
    JobFailedError,
    NotFoundError,
    RequestError,
    UnavailableError,
    WaitTimeoutError,
)

client = Client()


class Calls(unittest.TestCase):
    def context(self, name: str) -> str:
        client.upload("echo.sh")
        client.upload("gated.sh")
        client.create_context(name, {"doyen.engine": "process"})
        self.addCleanup(client.delete_context, name)
        return name

    def test_it_is_installed_with_its_types(self) -> None:
        self.assertTrue(Path("site/doyen_client/py.typed").exists())
        self.assertTrue(Path("site/doyen_client/__init__.py").samefile(doyen_client.__file__))

    def test_binaries(self) -> None:
        Path("my_jobs-1.0-py3-none-any.whl").write_bytes(b"PK\x03\x04 the rest")
        self.assertEqual(client.upload("my_jobs-1.0-py3-none-any.whl"), "my_jobs")
        odd = client.upload("echo.sh", "a/b ?#%2e ü")
        types = {binary.name: binary.type for binary in client.binaries()}
        self.assertEqual((types["my_jobs"], types[odd]), ("Wheel", "Executable"))
        client.delete_binary(odd)
        self.assertRaises(NotFoundError, client.delete_binary, odd)
        Path("large.jar").write_bytes(b"PK\x03\x04" * (8 << 20))
        with self.assertRaises(RequestError) as refused:
            client.upload("large.jar")
        self.assertEqual(refused.exception.status, 413)

    def test_a_file_is_refused_before_it_is_sent(self) -> None:
        Path("main.py").write_text("")
        Path("full.csv").write_bytes(b"full" * (1 << 18))
        name = client.upload_data("full.csv")
        self.addCleanup(client.delete_data, name)
        self.assertEqual(client.read_data(name), Path("full.csv").read_bytes())
        Path("big.csv").write_bytes(b"x" * ((1 << 20) + 1))
        refusal = "^cannot upload big.csv: the file big.csv exceeds .* it has 1048577 bytes"
        patient = mock.patch("doyen_client.uploads._CONSENT_TIMEOUT", 60)
        with patient, mock.patch("doyen_client.uploads._copy") as copy:
            self.assertRaisesRegex(RequestError, refusal, client.upload_data, "big.csv")
            with self.assertRaisesRegex(RequestError, refusal):
                client.submit_application("main.py", files=["big.csv"])
        copy.assert_not_called()

    def test_a_used_key_is_told(self) -> None:
        context = self.context("keys")
        job = client.submit("echo", "main", context=context, idempotency_key="told")
        with self.assertLogs("doyen_client") as logged:
            client.submit("echo", "main", context=context, idempotency_key="told")
        self.assertIn(f"found job {job}, submitted at 20", logged.output[0])

    def test_nested_settings(self) -> None:
        settings = {"doyen": {"engine": "process", "validate": False}, "own": {"list": ["a", 1]}}
        client.create_context("nested", settings)
        self.addCleanup(client.delete_context, "nested")
        stored = client._get("contexts", "nested", "config")["settings"]
        self.assertEqual(stored["doyen"]["engine"], "process")
        self.assertEqual(stored["own"], {"list": "a,1"})
        with self.assertRaisesRegex(ValueError, "own.list: .* config="):
            client.create_context("never", {"own": {"list": [{"a": 1}]}})

    def test_a_script_that_cannot_run_is_refused(self) -> None:
        Path("marked.sh").write_text("#!/bin/sh\n", encoding="utf-8-sig")
        with self.assertRaisesRegex(RequestError, "byte order mark"):
            client.upload("marked.sh")

    def test_files_in_other_encodings(self) -> None:
        Path("latin-1").write_text("Büro", encoding="latin-1")
        Path("ca.pem").write_text("-----BEGIN CERTIFICATE-----", encoding="utf-16")
        variables = mock.patch.dict("os.environ", DOYEN_PASSWORD_FILE="latin-1")
        with variables, self.assertRaisesRegex(ValueError, "latin-1 is not valid UTF-8"):
            Client(user="anna")
        with self.assertRaisesRegex(ValueError, "ca.pem is in UTF-16"):
            Client("https://127.0.0.1", ca_file="ca.pem")

    def test_contexts(self) -> None:
        config = {"spark": {"context-settings": {"doyen": {"engine": "process"}}}}
        for _ in range(2):
            client.create_context("one", config=config, idempotency_key="one")
        with self.assertRaisesRegex(RequestError, "context one exists"):
            client.create_context("one", config=config)
        self.assertEqual(client.contexts(), ["one"])
        self.assertEqual(client.context("one").state, "RUNNING")
        self.assertIn("one", [member["context"] for member in client.cluster()["members"]])
        client.delete_context("one")
        self.assertEqual(client.contexts(), [])
        self.assertIsNotNone(client.context("one").end_time)
        self.assertTrue(all(line.endswith("\n") for line in client.context_log("one")))
        self.assertRaises(NotFoundError, list, client.context_log("none"))

    def test_results_and_errors(self) -> None:
        context = self.context("results")
        config = {"text": 'a "b" ${HOME} ü 😀', "n": 10**30, "nested": {"list": [1.5, None]}}
        self.assertEqual(client.run("echo", "main", config, context=context), config)
        self.assertEqual(
            client.run(["echo"], "main", "a.b = c", context=context), {"a": {"b": "c"}}
        )
        with self.assertRaises(JobFailedError) as failed:
            client.run("echo", "fail", context=context)
        job = failed.exception.job
        self.assertEqual((job.status, job.result), ("ERROR", None))
        self.assertIn("it broke", job.error.stack if job.error else "")
        self.assertEqual(sorted(client.job_log(job.id)), ["it broke\n", "job fail\n"])
        self.assertRaises(NotFoundError, client.submit, "none", "main", context=context)

    def test_waiting_and_killing(self) -> None:
        job_id = client.submit("gated", "no-gate", context=self.context("kills"))
        polls: list[Job] = []
        with self.assertRaises(WaitTimeoutError):
            client.wait(job_id, timeout=0.1, on_progress=polls.append)
        self.assertEqual(polls[0].id, job_id)
        for _ in range(2):
            self.assertEqual(client.kill(job_id).status, "KILLED")
        with self.assertRaisesRegex(JobFailedError, r"KILLED: Job \S+ killed: it "):
            client.wait(job_id)
        self.assertRaises(NotFoundError, client.kill, "none")

    @mock.patch("doyen_client.client._PAGE_JOBS", 2)
    def test_jobs_are_listed_page_by_page(self) -> None:
        context = self.context("pages")
        ids = [client.wait(client.submit("echo", "main", context=context)).id for _ in range(5)]
        ids.reverse()
        hour_ago = datetime.now(timezone.utc) - timedelta(hours=1)
        listed = client.jobs(context=context, since=hour_ago, limit=None)
        self.assertEqual([job.id for job in listed], ids)
        listed = client.jobs(context=context, status="FINISHED", limit=3)
        self.assertEqual([job.id for job in listed], ids[:3])
        self.assertEqual(list(client.jobs(until=hour_ago)), [])

    def test_data_files(self) -> None:
        content = bytes(range(256)) * 1000
        Path("prices.bin").write_bytes(content)
        name, odd = client.upload_data("prices.bin"), client.upload_data("echo.sh", "a ?#ü")
        self.assertEqual([file.name for file in client.data_files()], [name, odd])
        self.assertEqual(client.read_data(name), content)
        client.download_data(name, "copy")
        self.assertRaises(NotFoundError, client.download_data, "none", "copy")
        self.assertEqual(Path("copy").read_bytes(), content)
        self.assertRaises(ValueError, client.download_data, name, ".")
        with open("copy", "ab") as redirected:
            descriptor = f"/dev/fd/{redirected.fileno()}"
            self.assertRaises(ValueError, client.download_data, name, descriptor)
        for each in (name, odd):
            client.delete_data(each)
        self.assertRaises(NotFoundError, client.delete_data, name)
        self.assertEqual(client.data_files(), [])

    def test_following(self) -> None:
        context = self.context("following")
        with contextlib.redirect_stderr(io.StringIO()) as shown:
            self.assertEqual(client.run("echo", "m", "a=1", context=context, follow=True), {"a": 1})
        self.assertEqual(shown.getvalue(), "job m\n")
        gate = Path("gate").absolute()
        job_id = client.submit("gated", str(gate), context=context)
        signal.signal(signal.SIGINT, signal.default_int_handler)
        with self.assertLogs("doyen_client") as logged, self.assertRaises(KeyboardInterrupt):
            client.follow(job_id, on_line=lambda _: signal.raise_signal(signal.SIGINT))
        self.assertIn("was not killed, and its status is RUNNING", logged.output[0])
        lines: list[str] = []
        self.assertRaises(WaitTimeoutError, client.follow, job_id, timeout=0, on_line=lines.append)
        with self.assertRaisesRegex(RequestError, "in use") as in_use:
            client.delete_binary("gated")
        self.assertEqual((type(in_use.exception), in_use.exception.code), (RequestError, "in-use"))
        gate.touch()
        self.assertEqual(client.follow(job_id, timeout=60, on_line=lines.append).result, "passed")
        self.assertEqual(lines, ["before\n", "before\n", "after\n"])

    def test_what_people_type(self) -> None:
        context = self.context("typed")
        first = client.wait(client.submit("echo", "main", {"a": 1}, context=context))
        short = first.id[:18]
        second = client.wait(client.rerun(short))
        self.assertEqual((second.result, second.id == first.id), ({"a": 1}, False))
        self.assertEqual([client.job(short), client.wait(short), client.kill(short)], [first] * 3)
        self.assertEqual(list(client.job_log(short)), ["job main\n"])
        with self.assertRaisesRegex(AmbiguousIdError, f"(?s){second.id}.*{first.id}"):
            client.kill("0")
        for since in ("1h", timedelta(hours=1), first.start_time.date(), "2020-01-01 06:00"):
            self.assertEqual(len(list(client.jobs(context=context, since=since))), 2)
        self.assertEqual(list(client.jobs(until=timedelta(hours=1))), [])
        self.assertEqual(list(client.jobs(context=context, status="succeeded"))[1].id, first.id)
        with self.assertRaisesRegex(NotFoundError, "did you mean typed"):
            client.rerun(short, context="tpyed")

    def test_without_a_server_the_key_is_reported(self) -> None:
        with socket.socket() as unused:
            unused.bind(("127.0.0.1", 0))
            url = f"http://127.0.0.1:{unused.getsockname()[1]}"
            with self.assertRaisesRegex(UnavailableError, "refused") as unavailable:
                Client(url, retry_for=0.2).submit("echo", "main")
        self.assertTrue(unavailable.exception.idempotency_key)

    def test_wrong_arguments(self) -> None:
        for url in ("127.0.0.1:1", "http://ann:secret@127.0.0.1:1", "http://127.0.0.1:x", ""):
            self.assertRaises(ValueError, Client, url)
        self.assertRaises(ValueError, Client, token="a\nb")
        self.assertRaises(ValueError, Client, user="ann")
        self.assertRaises(ValueError, client.context, "..")
        self.assertRaises(FileNotFoundError, client.upload, "missing.jar")


unittest.main()
