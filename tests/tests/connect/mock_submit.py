#!/usr/bin/env python3
"""A spark-submit whose JVM runs no job. Its Connect service is the mock at `spark.mock.port`."""

from __future__ import annotations

import json
import os
import socket
import sys
import time


def main() -> None:
    conf = dict(word.split("=", 1) for word in sys.argv if "=" in word)
    with open(sys.argv[-1]) as address:
        port, secret = address.read().split()
    channel = socket.create_connection(("127.0.0.1", int(port))).makefile("rw", buffering=1)

    def send(event: str, **fields: object) -> None:
        print(json.dumps({"event": event, **fields}), file=channel, flush=True)

    print(secret, file=channel, flush=True)
    while not os.path.exists(conf.get("spark.mock.gate", "/")):
        time.sleep(0.02)
    send("ready", admits_python=False, conf={}, python_variables={}, warnings=[])
    for line in channel:
        command = json.loads(line)
        name = command.get("command")
        if name == "stop":
            return
        if name == "inspect":
            send("inspected", progress={}, named={"objects": [], "total": 0})
        elif name == "connect" and "spark.mock.port" in conf:
            service = {"port": int(conf["spark.mock.port"]), "token": f"mock-{os.getpid()}"}
            send("connect", result={"Ok": {**service, "message_bytes_max": 1 << 22}})
        elif name == "connect":
            send("connect", result={"Err": command["remedy"]})


main()
