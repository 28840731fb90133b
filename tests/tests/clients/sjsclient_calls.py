"""Every call of python-sjsclient, against the server in DOYEN_URL.

The server has the executables `echo` and `gated`, and the context `work`.
"""

import collections
import collections.abc
import os
import time
import unittest
from typing import Any

# The package cannot be imported on Python 3.10 or later without this old name.
vars(collections)["MutableMapping"] = collections.abc.MutableMapping

from sjsclient.app import AppType  # noqa: E402
from sjsclient.client import Client  # noqa: E402
from sjsclient.exceptions import HttpException, NotFoundException  # noqa: E402

client = Client(os.environ["DOYEN_URL"])
echo, work = client.apps.get("echo"), client.contexts.get("work")


def ended(job_id: str) -> Any:
    deadline = time.monotonic() + 120
    while (job := client.jobs.get(job_id)).duration == "Job not done yet":
        assert time.monotonic() < deadline, dict(job)
        time.sleep(0.05)
    return job


class Calls(unittest.TestCase):
    def test_apps(self) -> None:
        for kind, stored in ((AppType.JAVA, "Jar"), (AppType.PYTHON, "Egg")):
            app = client.apps.create(kind, b"PK\x03\x04 the rest", kind)
            self.assertEqual(app.time["binary-type"], stored)
            self.assertIn(kind, [app.name for app in client.apps.list()])
            client.apps.delete(kind)
            self.assertRaises(NotFoundException, client.apps.get, kind)
        with self.assertRaises(HttpException) as refused:
            client.apps.create("text", b"no archive")
        self.assertEqual((refused.exception.status_code, refused.exception.details), (400, "ERROR"))

    def test_contexts(self) -> None:
        context = client.contexts.create("more", {"num-cpu-cores": 1, "memory-per-node": "512m"})
        self.assertIn("more", [context.name for context in client.contexts.list()])
        context.delete()
        self.assertRaises(NotFoundException, client.contexts.get, "more")
        self.assertRaises(NotFoundException, client.contexts.delete, "more")

    def test_an_asynchronous_job(self) -> None:
        job = client.jobs.create(echo, "main", "input.string = a b", work)
        self.assertEqual((job.status, job.context), ("STARTED", "work"))
        self.assertEqual(ended(job.jobId).result, {"input": {"string": "a b"}})
        self.assertEqual(job.get_config(), {"input": {"string": "a b"}})
        self.assertEqual([job.jobId for job in client.jobs.list(limit=1)], [job.jobId])
        self.assertRaises(NotFoundException, job.delete)
        self.assertRaises(NotFoundException, client.jobs.get, "none")

    def test_a_dict_is_a_configuration(self) -> None:
        for conf, result in (
            ({"a": "b"}, {"a": "b"}),
            ({"input.string": "a b"}, {"input": {"string": "a b"}}),
            (
                {"a": "${x} & ü", "n": 5, "l": ["x", "y"]},
                {"a": "${x} & ü", "n": 5, "l": ["x", "y"]},
            ),
        ):
            self.assertEqual(
                ended(client.jobs.create(echo, "main", conf, work).jobId).result, result
            )

    def test_a_synchronous_job_in_an_ad_hoc_context(self) -> None:
        self.assertEqual(client.jobs.create(echo, "main", "a = 1", sync=True).result, {"a": 1})

    def test_a_job_is_killed(self) -> None:
        job = client.jobs.create(client.apps.get("gated"), "no-gate", ctx=work)
        self.assertEqual(job.delete().json(), {"status": "KILLED"})
        self.assertEqual(ended(job.jobId).status, "KILLED")


unittest.main()
