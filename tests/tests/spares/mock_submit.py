#!/usr/bin/env python3
"""A spark-submit without Spark, warm or cold. Its application is a script that gets `conf`.

A warm one also gets the agent's `task`.
"""

from __future__ import annotations

import json
import os
import runpy
import shlex
import socket
import sys
import time
from pathlib import Path
from typing import Any

HOME = Path(os.environ["SPARK_HOME"])
task: dict[str, Any] = {}


def settings(arguments: list[str]) -> dict[str, str]:
    lines = Path(arguments[1]).read_text().splitlines()
    return dict(line.split("=", 1) for line in lines)


def await_run(address: str) -> list[str]:
    port, secret = Path(address).read_text().split()
    channel = socket.create_connection(("127.0.0.1", int(port))).makefile("rw", buffering=1)

    def send(event: str) -> None:
        print(json.dumps({"event": event, "reason": "the mock refuses"}), file=channel, flush=True)

    print(secret, file=channel, flush=True)
    while (HOME / "slow").exists():
        time.sleep(0.02)
    send("unfit" if (HOME / "unfit").exists() else "ready")
    (HOME / "pid").write_text(str(os.getpid()))
    run = json.loads(channel.readline())
    arguments: list[str] = run["arguments"]
    answer = settings(arguments).get("spark.mock.answer", "accepted")
    task.update(json.loads(Path(run["agent"]).read_text()))
    if answer == "never":
        (HOME / "job").write_text(Path(task["python_site"]).parent.stem)
        channel.readline()
    if answer != "none":
        send(answer)
    if answer != "accepted":
        sys.exit(1)
    return arguments


def main() -> None:
    print("banner", flush=True)
    options = shlex.split(os.environ["SPARK_SUBMIT_OPTS"])
    address = dict(word.split("=", 1) for word in options if "=" in word).get("-Ddoyen.warm")
    arguments = await_run(address) if address else sys.argv[1:]
    with (HOME / "runs").open("a") as runs:
        print("warm" if address else "cold", file=runs)
    runpy.run_path(Path(arguments[-1]).name, {"conf": settings(arguments), "task": task})


main()
