"""Attaches a process to the JVM of its context, in such a way that it cannot stop the context."""

from __future__ import annotations

import json
import linecache
import os
import signal
import socket
import sys
from contextlib import ExitStack, contextmanager, suppress
from typing import Any, Iterator

from py4j.java_gateway import JavaClass, JavaMember, JavaPackage
from py4j.protocol import STATIC_PREFIX
from pyspark import SparkConf, SparkContext, java_gateway
from pyspark.sql import SparkSession
from pyspark.sql.streaming import StreamingQuery, StreamingQueryManager
from pyspark.sql.streaming.listener import QueryStartedEvent
from pyspark.streaming import StreamingContext

_CALLERS = ("__main__", "sparkjobserver.job", "pyspark.traceback_utils")
# The classes and static methods that PySpark's constructors look up, each with a call of the JVM.
# Of two with the same short name, the later one gets it: PySpark 4 uses the full name.
_CLASSES = {
    "org.apache.spark.SparkFiles": ("getRootDirectory",),
    "org.apache.spark.api.python.PythonAccumulatorV2": (),
    "org.apache.spark.api.python.PythonUtils": (
        "getPythonAuthSocketTimeout",
        "getSparkBufferSize",
        "isEncryptionEnabled",
    ),
    "org.apache.spark.sql.classic.SparkSession": ("setActiveSession", "setDefaultSession"),
    "org.apache.spark.sql.classic.SparkSession$": (),
    "org.apache.spark.sql.SparkSession": ("setActiveSession", "setDefaultSession"),
    "org.apache.spark.sql.SparkSession$": (),
    "org.apache.spark.util.Utils": ("createTempDir", "getLocalDir"),
}


def prepare() -> None:
    """Does once, in the fork server, what each process would do again."""
    _disarm_stop()
    # SparkContext's constructor reads the source of its stack, and resolves this name.
    for module in (*_CALLERS, SparkContext.__module__, __name__):
        linecache.getlines(sys.modules[module].__file__ or "")
    with suppress(OSError):
        socket.gethostbyname("localhost")


class Attachment:
    """The context's session as this process sees it. ``entry`` is ``doyen.host.PythonEntry``."""

    def __init__(self, port: int, secret: str) -> None:
        # PySpark reads them here. They were never in the environment that /proc shows.
        os.environ["PYSPARK_GATEWAY_PORT"] = str(port)
        os.environ["PYSPARK_GATEWAY_SECRET"] = secret
        imports: list[str] = []
        with _replaced(java_gateway, java_import=lambda _view, name: imports.append(name)):
            self.gateway: Any = java_gateway.launch_gateway()
        self.entry: Any = self.gateway.entry_point
        self.entry.addImports("\n".join(imports))
        conf = _Settings(json.loads(self.entry.settings()))
        jvm = self.gateway.jvm
        java_context = self.entry.javaContext()
        # Only for the constructors: a job may import other classes, or change a setting.
        with _replaced(jvm, **_known_names(jvm)), _known_settings(java_context, conf):
            self.context: Any = SparkContext(gateway=self.gateway, jsc=java_context, conf=conf)
            self.session: Any = SparkSession(self.context, self.entry.session())
        # PySpark's handler would cancel the Spark jobs of the whole context.
        signal.signal(signal.SIGINT, signal.default_int_handler)
        self.track_broadcasts(self.context)
        _check_polls(self.entry)
        _read_tagged_starts()

    def track_broadcasts(self, context: Any) -> None:
        """A view or function outlives its job with all that it closes over, which PySpark keeps in
        files if it is large. So the JVM deletes them, once Spark has dropped the broadcasts."""
        self.entry.addTemporaryFolder(context._temp_dir)
        make = context.broadcast

        def broadcast(value: object) -> Any:
            made = make(value)
            self.entry.addBroadcast(made._jbroadcast.id())
            return made

        context.broadcast = broadcast


class _Settings(SparkConf):  # type: ignore[misc]
    """Spark's settings for ``SparkContext``'s constructor, which then takes the JVM's own.

    It reads all settings, and a ``SparkConf`` takes four calls of the JVM for each.
    """

    def __init__(self, settings: dict[str, str]) -> None:
        self._settings = settings
        # With None the constructor would copy this to the JVM.
        self._jconf = False

    def contains(self, key: str) -> bool:
        return key in self._settings

    def get(self, key: str, defaultValue: str | None = None) -> str | None:  # noqa: N803
        return self._settings.get(key, defaultValue)

    def getAll(self) -> list[tuple[str, str]]:  # noqa: N802
        return list(self._settings.items())

    def set(self, key: str, value: object) -> _Settings:
        self._settings[key] = str(value)
        return self


@contextmanager
def _replaced(owner: object, **attributes: object) -> Iterator[None]:
    """Sets attributes for a while. It calls no ``getattr``, which Py4J would send to the JVM."""
    own = vars(owner)
    before = {name: own[name] for name in attributes if name in own}
    own.update(attributes)
    try:
        yield
    finally:
        for name in attributes:
            del own[name]
        own.update(before)


def _known_names(jvm: Any) -> dict[str, Any]:
    """What the JVM would answer for ``_CLASSES``."""
    client = jvm._gateway_client
    names: dict[str, Any] = {}
    for name, methods in _CLASSES.items():
        found = JavaClass(name, client)
        for method in methods:
            vars(found)[method] = JavaMember(method, None, STATIC_PREFIX + name, client)
        *packages, short_name = name.split(".")
        scope = names
        for depth, part in enumerate(packages, 1):
            package = JavaPackage(".".join(packages[:depth]), client, jvm._id)
            scope = vars(scope.setdefault(part, package))
        names[name] = names[short_name] = scope[short_name] = found
    return names


@contextmanager
def _known_settings(java_context: Any, settings: _Settings) -> Iterator[None]:
    """Answers ``sc().conf().get(...)``, which ``SparkContext``'s constructor repeats."""
    context = java_context.sc()
    conf = context.conf()
    with ExitStack() as stack:
        stack.enter_context(_replaced(java_context, sc=lambda: context))
        stack.enter_context(_replaced(context, conf=lambda: conf))
        stack.enter_context(_replaced(conf, get=settings.get))
        yield


def _check_polls(entry: Any) -> None:
    """A loop that waits while its stream is active must not take a cancelled one for complete."""

    def checked(read: Any) -> Any:
        def poll(*arguments: Any, **named: Any) -> Any:
            value = read(*arguments, **named)
            entry.checkNotCancelled()
            return value

        return poll

    StreamingQuery.isActive = property(checked(StreamingQuery.isActive.fget))
    StreamingQuery.status = property(checked(StreamingQuery.status.fget))
    StreamingQueryManager.active = property(checked(StreamingQueryManager.active.fget))
    StreamingQueryManager.get = checked(StreamingQueryManager.get)


def _read_tagged_starts() -> None:
    """PySpark 4.1 cannot convert the event of a stream with a job tag, and every job has one."""
    if hasattr(QueryStartedEvent, "jobTags"):
        QueryStartedEvent.fromJObject = staticmethod(
            lambda event: QueryStartedEvent.fromJson(json.loads(event.json()))
        )


def _disarm_stop() -> None:
    """On the classes, since PySpark itself calls ``stop`` when a constructor fails."""

    def ignore(_self: object) -> None:
        print("stop() has no effect: the context is shared by all its jobs", file=sys.stderr)

    stop_streams = StreamingContext.stop

    def stop_streams_only(
        self: Any,
        stopSparkContext: bool = True,  # noqa: N803 (PySpark's names)
        stopGraceFully: bool = False,  # noqa: N803
    ) -> None:
        stop_streams(self, False, stopGraceFully)

    SparkContext.stop = ignore
    SparkSession.stop = ignore
    StreamingContext.stop = stop_streams_only
