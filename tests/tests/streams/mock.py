"""Stands in for every process of a user: Spark's JVM, a Python job, and an executable.

Each gets the folder of a plan (`plan.rs`) and the plan's input, and then makes the plan's writes.
The fork server, and the way of a Python job's task and events, are the real ones.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Dict

Task = Dict[str, Any]


class Plan:
    def __init__(self, folder: str, *sent: str) -> None:
        self.folder = Path(folder)
        self.plan = json.loads((self.folder / "plan").read_text())
        assert "".join(sent) == self.plan["input"], "the input has arrived damaged"

    @classmethod
    def of(cls, task: Task) -> Plan:
        return cls(*(task.get("args") or json.loads(Path(task["config"]).read_text())["args"]))

    def writes(self) -> Iterator[tuple[int, bytes]]:
        with (self.folder / "bytes").open("rb") as content:
            writes = [(write, content.read(write["length"])) for write in self.plan["writes"]]
        for write, data in writes:
            if write["pause_us"]:
                time.sleep(write["pause_us"] / 1e6)
            yield write["descriptor"], data

    def write_to(self, stdout: int, stderr: int) -> None:
        for descriptor, data in self.writes():
            write_all(stdout if descriptor == 1 else stderr, data)

    def run_process(self, keep_result: Callable[[bytes], object] = len) -> None:
        self.write_to(1, 2)
        if self.plan["is_killed"]:
            os.kill(os.getpid(), signal.SIGKILL)
        keep_result(self.result())

    def result(self) -> bytes:
        return json.dumps(self.plan["input"]).encode()


def write_all(descriptor: int, data: bytes) -> None:
    rest = memoryview(data)
    while rest:
        rest = rest[os.write(descriptor, rest) :]


def pipes_of(task: Task) -> str:
    return str(Path(task["result"]).with_suffix(".output"))


class Jvm:
    def __init__(self, address: str, own_output: int) -> None:
        port, secret = Path(address).read_text().split()
        self.socket = socket.create_connection(("127.0.0.1", int(port)))
        self.socket.sendall(f"{secret}\n".encode())
        self.own_output = own_output
        self.sending = threading.Lock()
        self.pieces: dict[str, threading.Semaphore] = {}

    def send(self, event: str, **fields: object) -> None:
        with self.sending:
            self.socket.sendall(f"{json.dumps({'event': event, **fields})}\n".encode())

    def serve(self) -> None:
        commands = map(json.loads, self.socket.makefile("rb"))
        settings = json.loads(next(commands)["settings"])
        ui = socket.create_server(("127.0.0.1", 0), backlog=64)
        in_background(serve_ui, ui)
        url = f"http://127.0.0.1:{ui.getsockname()[1]}"
        self.send("ready", url=url, admits_python=True, conf={}, python_variables={}, warnings=[])
        for command in commands:
            name = command["command"]
            if name == "stop":
                return
            if name == "run":
                self.pieces[command["job"]] = threading.Semaphore(0)
                in_background(self.run, command)
            elif name == "piece":
                self.pieces[command["job"]].release()
            elif name == "open":
                self.send("opened", process=command["process"], port=0, secret="")
            elif name == "report-files":
                self.send("finished", job=command["job"])
            elif name == "cancel":
                self.send("cancelled", job=command["job"], active=False)
            elif name == "inspect":
                self.send("inspected", progress={}, named={"objects": [], "total": 0})
            elif name == "connect":
                service = {"port": int(settings["echo"]), "token": "mock"}
                self.send("connect", result={"Ok": {**service, "message_bytes_max": 1 << 24}})

    def run(self, task: Task) -> None:
        self.send("running", job=task["job"])
        if "piece" in task:
            self.run_query(task)
        elif task.get("application"):
            self.run_application(task)
        else:
            self.run_job(task)
        self.send("finished", job=task["job"])

    def run_query(self, task: Task) -> None:
        folder = Path(json.loads(Path(task["config"]).read_text())["doyen"]["sql"])
        counts = json.loads((folder / "rows").read_text())
        for number, rows in enumerate(counts):
            self.pieces[task["job"]].acquire()
            shutil.copyfile(folder / f"piece-{number}", task["piece"])
            is_last = number == len(counts) - 1
            self.send("piece", job=task["job"], rows=rows, is_last=is_last, warnings=[])

    def run_application(self, task: Task) -> None:
        pipes = [os.open(f"{pipes_of(task)}/{name}", os.O_WRONLY) for name in ("stdout", "stderr")]
        plan = Plan.of(task)
        for file in task["files"]:
            assert Path(file["path"]).read_bytes() == (plan.folder / "bytes").read_bytes()
        plan.write_to(*pipes)
        for pipe in pipes:
            os.close(pipe)
        Path(task["result"]).write_text('{"exitCode":0}')

    def run_job(self, task: Task) -> None:
        plan = Plan.of(task)
        for _, data in plan.writes():
            if task["main_class"] == "ContextLog":
                lines = (data[start : start + 999] for start in range(0, len(data), 999))
                tag = plan.folder.name.encode()
                write_all(self.own_output, b"".join(tag + line + b"\n" for line in lines))
                continue
            for start in range(0, len(data), 32 * 1024):
                text = data[start : start + 32 * 1024].decode("latin-1")
                self.send("output", job=task["job"], bytes=text)
        Path(task["result"]).write_bytes(plan.result())


def in_background(work: Callable[..., object], *arguments: object) -> None:
    def run() -> None:
        try:
            work(*arguments)
        except ConnectionError:
            pass  # The reader has left.
        except Exception:
            traceback.print_exc()
            os._exit(1)

    threading.Thread(target=run, daemon=True).start()


def serve_ui(listener: socket.socket) -> None:
    """Only the end of its connection ends a response."""

    def respond(client: socket.socket) -> None:
        with client, client.makefile("r") as request:
            folder = request.readline().split()[1].partition("?")[2]
            while request.readline().strip():
                pass
            client.sendall(b"HTTP/1.0 200 OK\r\n\r\n")
            plan = Plan(folder, json.loads(Path(folder, "plan").read_text())["input"])
            plan.write_to(client.fileno(), client.fileno())

    while True:
        in_background(respond, listener.accept()[0])


def fork_server() -> None:
    from sparkjobserver import forkserver, job, script_site

    def run(task: Task, _request: object, _attachment: object, events: Any) -> int | None:
        events.send("running")
        if task.get("application"):
            script_site.use_pipes(pipes_of(task))
            Plan.of(task).run_process()
            return 0
        Plan.of(task).run_process(Path(task["result"]).write_bytes)
        return None

    attach: Any = SimpleNamespace(Attachment=lambda *_: None)
    sys.modules["sparkjobserver.attach"] = attach
    forkserver._import_pyspark = lambda home, version: None
    job._run = run
    forkserver.main()


def on_worker(doyen: str, staging: str, copy: str) -> None:
    command = [doyen, "sidecar", "--staging", staging, "--program", copy]
    command += ["--spark-version", "3.5.6", "--spark-home", str(Path(__file__).parents[1])]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as sidecar:
        assert sidecar.stdin
        assert sidecar.stdout
        Jvm(sidecar.stdout.readline().decode().strip(), sidecar.stdin.fileno()).serve()
        sidecar.stdin.close()
        sidecar.stdout.read()


def main(arguments: list[str]) -> None:
    if arguments[0] == "Executable":
        plan = Plan(*json.load(sys.stdin)["args"])
        plan.run_process(lambda result: write_all(3, result))
    elif arguments[0] == "-m":
        fork_server()
    elif arguments[0] == "worker":
        on_worker(*arguments[1:])
    elif "plan" in arguments:
        Plan(*arguments[arguments.index("plan") + 1 :]).run_process()
    else:
        Jvm(arguments[-1], 1).serve()


main(sys.argv[1:])
