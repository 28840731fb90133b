"""Ends waiting code from outside, through each door. None of its waits may return."""

from __future__ import annotations

import json
import tempfile
from pathlib import Path
from typing import Callable

from doors import CONTEXT, Doyen, until
from surface import PROBES, jar

SCRIPT = PROBES / "waits.py"
SHORT_GRACE = {"doyen.application.grace-period": "2s"}


def check(doyen: Doyen) -> None:
    """It deletes the context, and creates another of its name."""
    client = doyen.client
    client.upload(SCRIPT, "waits")
    folders: list[Path] = []

    def script(folder: str) -> str:
        return client.submit_application(SCRIPT, [folder], context=CONTEXT, conf=SHORT_GRACE)

    def main(*args: str) -> str:
        return client.submit_application(jar(), args, main_class="probes.Waits", context=CONTEXT)

    def main_with_hook(folder: str) -> str:
        return main(folder, "hook")

    def main_that_catches(folder: str) -> str:
        return main(folder, "swallow")

    def job(folder: str) -> str:
        return client.submit("waits", "waits.Job", {"input": folder}, context=CONTEXT)

    def cell(kind: str, code: str) -> str:
        path = f"{doyen.open_session()}/statements"
        return f"{path}/{json.loads(doyen.call(path, {'kind': kind, 'code': code}))['id']}"

    def python_cell(folder: str) -> str:
        return cell("pyspark", f"{SCRIPT.read_text()}\nwait(spark, {folder!r})")

    def scala_cell(folder: str) -> str:
        code = (PROBES / "Waits.scala").read_text().replace("package probes", "")
        code = code.replace("object Waits", "object Waits extends Serializable")
        return cell("spark", f'{code}\nWaits.main(Array("{folder}"))')

    def waiting(door: Callable[[str], str]) -> str:
        folder = Path(tempfile.mkdtemp(prefix=f"{door.__name__}-", dir=Path.cwd()))
        folders.append(folder)
        started = door(str(folder))
        until(f"{folder} waits", (folder / "waiting").exists)
        return started

    def becomes(path: str, field: str, value: str) -> None:
        until(f"{path} is {value}", lambda: json.loads(doyen.call(path))[field] == value)

    for door in (script, main, main_with_hook, main_that_catches, job):
        path = f"/jobs/{waiting(door)}"
        doyen.call(path, method="DELETE")
        becomes(path, "status", "KILLED")
    for door in (python_cell, scala_cell):
        path = waiting(door)
        doyen.call(f"{path}/cancel", {})
        becomes(path, "state", "cancelled")
    doyen.call(waiting(python_cell).partition("/statements")[0], method="DELETE")
    for door in (script, main, job, python_cell):
        waiting(door)
    client.delete_context(CONTEXT)
    client.create_context(CONTEXT, {"doyen.engine": "process"})
    returned = [str(path) for folder in folders for path in folder.glob("returned-*")]
    assert not returned, returned
