"""A job that attaches a second time, and returns its imports and the calls of the JVM."""

from __future__ import annotations

import threading
from typing import Any

from py4j.clientserver import ClientServerConnection
from pyspark import SparkContext
from pyspark.java_gateway import launch_gateway
from pyspark.sql import SparkSession

from sparkjobserver.attach import Attachment


def imports(gateway: Any) -> str:
    view = gateway.java_gateway_server.getGateway().getDefaultJVMView()
    return f"{view.getSingleImportsMap().toString()} {view.getStarImports().toString()}"


def calls_of_attaching(port: int, secret: str) -> list[str]:
    calls = []
    send = ClientServerConnection.send_command

    def record(connection: Any, command: str) -> Any:
        # Nobody waits for Py4J's other thread, which releases objects.
        if threading.current_thread() is threading.main_thread():
            calls.append(command.replace(secret, "")[:100])
        return send(connection, command)

    SparkContext._active_spark_context = SparkContext._gateway = None
    SparkSession._instantiatedSession = None
    ClientServerConnection.send_command = record
    Attachment(port, secret)
    ClientServerConnection.send_command = send
    return calls


class Job:
    def validate(self, _session: Any, _runtime: Any, config: Any) -> Any:
        return config

    def run_job(self, session: Any, _runtime: Any, _data: Any) -> dict[str, object]:
        gateway = session.sparkContext._gateway
        address = gateway.gateway_parameters
        return {
            "imports": imports(gateway),
            "imports_of_pyspark": imports(launch_gateway()),
            "calls": calls_of_attaching(address.port, address.auth_token),
        }
