"""An application through doyen_client, against the server in DOYEN_URL."""

import unittest
from pathlib import Path

from doyen_client import Client, Job, JobFailedError, RequestError


class Application(unittest.TestCase):
    def test_files_arguments_and_exit_code(self) -> None:
        client = Client()
        Path("main.py").write_text("import sys\nprint(open('b').read(), sys.argv[1:])\nsys.exit(5)")
        Path("a").write_text("content")
        conf = {"spark.ui.enabled": False, "spark.executor.cores": 1}
        first, second = (
            client.submit_application(
                Path("main.py"), ["-x"], files=["a#b"], conf=conf, idempotency_key="once"
            )
            for _ in range(2)
        )
        self.assertEqual(first, second)
        self.assertRaisesRegex(JobFailedError, "exit code 5", client.wait, first)
        job = client.job(first)
        self.assertEqual((job.exit_code, job.kind, job.title), (5, "application", "main.py"))
        fields = {name: job.raw[name] for name in job.raw if name not in ("kind", "title")}
        released = Job.from_json({**fields, "name": "tool run"})
        self.assertEqual((released.kind, released.title), (None, "tool run"))
        self.assertIn("content ['-x']", "".join(client.job_log(first)))
        Path("a").write_text("changed")
        again = client.rerun(first)
        self.assertRaisesRegex(JobFailedError, "exit code 5", client.wait, again)
        self.assertIn("content ['-x']", "".join(client.job_log(again)))
        self.assertRaisesRegex(RequestError, "of its own", client.rerun, first, context="other")
        self.assertRaises(FileNotFoundError, client.submit_application, "missing.py")
        self.assertRaises(TypeError, client.submit_application, "main.py", "10")


unittest.main()
