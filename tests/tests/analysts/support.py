"""A server on the PySpark of this Python, and the commands of its users.

Each script takes the program `doyen`, an empty folder, the folder of Doyen's JVM part, and three
free ports. Further arguments name the checks to run; the default is all.
"""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
import time
import traceback
import urllib.request
from pathlib import Path
from typing import Any, Callable

import pyspark

DOYEN, FOLDER, JVM = map(Path, sys.argv[1:4])
HTTP_PORT, CLUSTER_PORT, CONNECT_PORT = sys.argv[4:7]
URL = f"http://127.0.0.1:{HTTP_PORT}"
IS_SPARK_3 = pyspark.__version__.startswith("3.")
# In seconds: a JVM and its metastore on the busiest machine.
SOON = 300
# It holds the only core, so the other query ends only after its task has stopped.
ENDLESS = "SELECT sum(hash(id)) AS endless FROM range(100000000000000)"
NEEDS_A_CORE = "SELECT sum(id) FROM range(3)"
PERMISSIONS = "jobs,contexts,binaries,spark-connect"

SETTINGS = f"""
spark.context-settings {{
  context-init-timeout = {SOON}s
  doyen.jvm-dir = "{JVM}"
  doyen.class-data-sharing = off
  spark.driver.extraJavaOptions = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
  spark.sql.shuffle.partitions = 2
}}
"""
SERVER_SETTINGS = f"""
spark.master = "local[1]"
doyen.defaults = "0.6"
doyen.data-dir = "{FOLDER}/data"
doyen.stop-drivers = true
doyen.connect.port = {CONNECT_PORT}
doyen.spark-ui.port = 0
spark.jobserver.port = {HTTP_PORT}
akka.remote.netty.tcp.port = {CLUSTER_PORT}
"""

ENVIRONMENT = {
    "HOME": str(FOLDER),
    "PATH": os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]]),
    "SPARK_HOME": str(Path(pyspark.__file__).parent),
    "DOYEN_URL": URL,
    "TERM": "xterm",
    "LANG": "C.UTF-8",
    "DO_NOT_TRACK": "1",
    **{name: os.environ[name] for name in ["JAVA_HOME"] if name in os.environ},
}
os.environ.update(no_grpc_proxy="127.0.0.1")


def until(what: str, probe: Callable[[], Any], seconds: float = SOON) -> Any:
    """Returns the first value of the probe that is true."""
    deadline = time.monotonic() + seconds
    while not (value := probe()):
        assert time.monotonic() < deadline, f"after {seconds} s, it is not true that {what}"
        time.sleep(0.2)
    return value


def equal(actual: Any, expected: Any) -> None:
    assert actual == expected, f"{actual!r} is not {expected!r}"


def contains(text: str, *parts: str) -> None:
    for part in parts:
        assert part in text, f"no {part!r} in:\n{text}"


def write(name: str, text: str) -> Path:
    file = FOLDER / name
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)
    return file


def run(*command: Any, code: int = 0, stdin: str = "", **variables: str) -> str:
    """Returns standard output, and for a failure also standard error."""
    ended = subprocess.run(
        command,
        input=stdin,
        capture_output=True,
        text=True,
        cwd=FOLDER,
        env={**ENVIRONMENT, **variables},
        timeout=2 * SOON,
    )
    assert ended.returncode == code, f"{command}: {ended.returncode}\n{ended.stdout}{ended.stderr}"
    return ended.stdout + (ended.stderr if code else "")


class User:
    """Without a name, the user of a server without logins."""

    def __init__(self, name: str = "") -> None:
        self.name = name
        self.personal = f"personal:{name}" if name else "personal"
        self.variables = {}
        if name:
            options = ["--permissions", PERMISSIONS, "--file", "tokens"]
            self.token = run(DOYEN, "token", "create", name, *options).strip()
            self.variables["DOYEN_TOKEN"] = self.token

    def doyen(self, *arguments: Any, **options: Any) -> str:
        return run(DOYEN, *arguments, **options, **self.variables)

    def json(self, *arguments: str) -> Any:
        return json.loads(self.doyen(*arguments, "--json"))

    def sql(self, text: str, *options: str) -> list[list[Any]]:
        return json.loads(self.doyen("sql", "--format", "json", text, *options))["rows"]

    def http(self, method: str, path: str, body: Any = None) -> Any:
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(URL + path, data, headers, method=method)
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(request, timeout=SOON) as response:
            return json.load(response)

    def wait_for_end(self, context: str) -> str:
        """Returns what `doyen contexts show` then prints."""
        live = {"STARTED", "RUNNING", "STOPPING"}
        until(
            f"{context} ends", lambda: self.json("contexts", "show", context)["state"] not in live
        )
        return self.doyen("contexts", "show", context)

    def kill_driver(self) -> None:
        """Sends SIGKILL to the JVM of the personal context."""
        [[pid]] = self.sql("SELECT reflect('java.lang.ProcessHandle', 'current')")
        contains(Path(f"/proc/{pid}/cmdline").read_text(), str(FOLDER))
        os.kill(int(pid), signal.SIGKILL)
        self.wait_for_end(self.personal)


class Server:
    """`doyen dev` or `doyen server`, for the length of a `with` block."""

    def __init__(self, verb: str, settings: str = "") -> None:
        self.is_dev = verb == "dev"
        own = "" if self.is_dev else SERVER_SETTINGS
        self.command = [DOYEN, verb, "--config", write("server.conf", SETTINGS + own + settings)]
        self.command += ["--port", HTTP_PORT] if self.is_dev else []

    def start(self, *options: str) -> None:
        log = FOLDER / "server.log"
        with log.open("w") as file:
            command = [*self.command, *options]
            self.process = subprocess.Popen(
                command, cwd=FOLDER, env=ENVIRONMENT, stdout=file, stderr=file
            )

        def is_ready() -> bool:
            assert self.process.poll() is None, log.read_text()
            return ("SCRIPT.py" if self.is_dev else "singleton is ready") in log.read_text()

        until("the server is ready", is_ready)
        printed = re.search(r"sc://[\d.:]+", log.read_text()) if self.is_dev else None
        self.address = printed[0] if printed else f"sc://127.0.0.1:{CONNECT_PORT}"

    def stop(self) -> None:
        self.process.terminate()
        equal(self.process.wait(SOON), 0)

    def __enter__(self) -> Server:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


def check(*checks: Callable[[], None]) -> None:
    """Runs them in order, also after a failure, because another start of Spark costs a minute."""
    chosen = sys.argv[7:]
    assert set(chosen) <= {each.__name__ for each in checks}, chosen
    failed = []
    for each in checks:
        if chosen and each.__name__ not in chosen:
            continue
        began = time.monotonic()
        try:
            each()
        except Exception:
            traceback.print_exc()
            failed.append(each.__name__)
        verdict = "FAILED" if each.__name__ in failed else "ok"
        print(f"{verdict}: {each.__name__}, {time.monotonic() - began:.0f} s", flush=True)
    assert not failed, failed
