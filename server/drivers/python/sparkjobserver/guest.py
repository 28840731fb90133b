"""Lets a script start and stop Spark with PySpark's own code, on the JVM of a shared context."""

from __future__ import annotations

import functools
import os
import sys
from typing import Any, Callable, Mapping, Sequence

from pyspark import SparkContext
from pyspark.sql import SparkSession, SQLContext
from pyspark.streaming import StreamingContext

from sparkjobserver import packages, run_files, shipping
from sparkjobserver.attach import Attachment


def share_spark(
    attachment: Attachment,
    guest: Any,
    task: Mapping[str, Any],
    class_path: Sequence[packages.Package],
) -> None:
    """``guest`` is the JVM's ``doyen.host.Guest``. This process runs no other job."""
    attached = attachment.context
    copies = os.path.dirname(task["script"]["path"])
    SparkContext._active_spark_context = None
    _forget_session()
    # They would be reported as the script's.
    sys.modules[SparkContext.__module__].DEFAULT_CONFIGS.clear()
    run_files.use_root(guest.rootDirectory(), guest.mayBorrow)

    @_around(SparkContext)
    def _initialize_context(_plain: object, _context: object, conf: Any) -> Any:
        guest.startContext(conf)
        run_files.use_root(guest.rootDirectory(), guest.mayBorrow)
        return attached._jsc

    @_around(SparkContext)
    def _do_init(plain: Any, context: Any, *arguments: Any, **named: Any) -> None:
        plain(context, *arguments, **named)
        context.master = attached.master
        attachment.track_broadcasts(context)
        root = guest.rootDirectory()
        # The context's packages are on the path already, behind the script's.
        again = {os.path.join(root, name) for name in attached._python_includes}
        sys.path[:] = [path for path in sys.path if path not in again]
        context._python_includes.append(run_files.relative(root))
        # The workers of a local master inherit the driver's environment.
        inherited = task["env"] if shipping.is_local(context) else {}
        context.environment = {**inherited, **context.environment, **_of_workers(guest, task)}
        shipping.ship(class_path, copies, context, attachment.entry)
        shipping.customize_workers(copies, context)

    @_around(SparkContext)
    def addPyFile(plain: Any, context: Any, path: str) -> None:  # noqa: N802
        count, root = len(context._python_includes), guest.rootDirectory()
        plain(context, path)
        for name in context._python_includes[count:]:
            if os.path.exists(os.path.join(root, name)):
                context._python_includes[-1] = os.path.join(run_files.relative(root), name)

    @_around(SparkContext)
    def stop(_plain: object, context: Any) -> None:
        if getattr(context, "_jsc", None) is not None:
            context._jsc = None
            guest.stopContext()
        SparkContext._active_spark_context = None

    _share_sessions(guest)
    _stop_with_streams()


def _of_workers(guest: Any, task: Mapping[str, Any]) -> dict[str, str]:
    return {
        run_files.ROOT_VARIABLE: guest.rootDirectory(),
        run_files.FOLDER_VARIABLE: str(guest.workingFolder() or task["work"]),
        **({run_files.EXACT_VARIABLE: "1"} if guest.isExact() else {}),
    }


def _share_sessions(guest: Any) -> None:
    """The JVM's default session is the context's, so PySpark must neither use nor change it."""

    @_around(SparkSession)
    def __init__(  # noqa: N807
        plain: Any,
        session: Any,
        sparkContext: Any,  # noqa: N803 (PySpark's names)
        jsparkSession: Any = None,  # noqa: N803
        options: Mapping[str, Any] | None = None,
    ) -> None:
        made = jsparkSession or guest.session(_texts(options or {}))
        first = SparkSession._instantiatedSession
        if first is None or first._sc._jsc is None:
            session._sc = sparkContext
            SparkSession._instantiatedSession = SparkSession._activeSession = session
        plain(session, sparkContext, made, options if jsparkSession and options else {})

    @_around(SparkSession)
    def stop(_plain: object, session: Any) -> None:
        session._sc.stop()
        _forget_session()

    @_around(SparkSession.Builder)
    def getOrCreate(plain: Any, builder: Any) -> Any:  # noqa: N802
        options = builder._options
        is_local = options.get("spark.api.mode") == "connect" and "spark.remote" not in options
        if is_local or str(options.get("spark.remote")).startswith("local"):
            guest.differs(
                "a shared context starts no Spark Connect server for a script, so this is a "
                "classic session: run the application without a context"
            )
            options.pop("spark.remote", None)
            options.pop("spark.api.mode", None)
        return plain(builder)

    get_active = SparkSession.getActiveSession

    def get_active_once_made(_class: type) -> Any:
        is_early = SparkContext._active_spark_context is not None and not guest.hasSession()
        return None if is_early else get_active()

    SparkSession.getActiveSession = classmethod(get_active_once_made)


def _stop_with_streams() -> None:
    @_around(StreamingContext)
    def stop(
        plain: Any,
        streaming: Any,
        stopSparkContext: bool = True,  # noqa: N803
        stopGraceFully: bool = False,  # noqa: N803
    ) -> None:
        plain(streaming, False, stopGraceFully)
        if stopSparkContext:
            streaming._sc.stop()


def _forget_session() -> None:
    SparkSession._instantiatedSession = SparkSession._activeSession = None
    SQLContext._instantiatedContext = None


def _texts(options: Mapping[str, object]) -> dict[str, str]:
    return {key: str(value) for key, value in options.items() if value is not None}


def _around(owner: type) -> Callable[[Callable[..., Any]], None]:
    """Replaces the method of the function's name. The function gets the old one first."""

    def replace(function: Callable[..., Any]) -> None:
        plain = getattr(owner, function.__name__)

        @functools.wraps(plain)
        def method(*arguments: Any, **named: Any) -> Any:
            return function(plain, *arguments, **named)

        setattr(owner, function.__name__, method)

    return replace
