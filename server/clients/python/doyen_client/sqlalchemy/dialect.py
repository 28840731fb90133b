"""What Spark can do, and how SQLAlchemy calls the driver."""

from __future__ import annotations

from collections.abc import Callable
from types import ModuleType
from typing import Any

from sqlalchemy import schema
from sqlalchemy.engine import URL

from .. import dbapi
from . import url as urls
from .compiler import Compiler
from .ddl import NOTHING, DdlCompiler, TypeCompiler
from .names import Preparer
from .reflection import Reflection
from .types import COLSPECS


class DoyenDialect(Reflection):
    """`doyen://`.

    A `Table` takes `doyen_using="delta"` and `doyen_partitioned_by=["day"]`. The execution option
    `doyen_conf` has settings for a query.
    """

    name = "doyen"
    driver = "http"
    default_paramstyle = "named"
    statement_compiler = Compiler
    ddl_compiler = DdlCompiler
    type_compiler = TypeCompiler
    preparer = Preparer
    colspecs = COLSPECS
    construct_arguments = ((schema.Table, {"using": None, "partitioned_by": None}),)
    max_identifier_length = 255

    supports_statement_cache = True
    supports_native_boolean = True
    supports_native_decimal = True
    supports_multivalues_insert = True
    supports_comments = True
    inline_comments = True
    supports_alter = False
    supports_empty_insert = False
    supports_sane_rowcount = False
    supports_sane_multi_rowcount = False
    postfetch_lastrowid = False

    def __init__(
        self,
        json_serializer: Callable[[Any], str] | None = None,
        json_deserializer: Callable[[str], Any] | None = None,
        **options: Any,
    ) -> None:
        super().__init__(**options)
        self._json_serializer = json_serializer
        self._json_deserializer = json_deserializer
        self.using = "parquet"

    @classmethod
    def import_dbapi(cls) -> ModuleType:
        return dbapi

    # Its name in SQLAlchemy 1.4.
    dbapi = import_dbapi

    def create_connect_args(self, url: URL) -> tuple[list[object], dict[str, Any]]:
        options = urls.options(url, self.driver)
        self.using = options.pop("using", self.using)
        return [], options

    def do_execute(self, cursor: Any, statement: str, parameters: Any, context: Any = None) -> None:
        if statement != NOTHING:
            cursor.execute(statement, parameters, conf=_conf(context))

    def do_execute_no_params(self, cursor: Any, statement: str, context: Any = None) -> None:
        self.do_execute(cursor, statement, None, context)

    def do_executemany(
        self, cursor: Any, statement: str, parameters: Any, context: Any = None
    ) -> None:
        cursor.executemany(statement, parameters, conf=_conf(context))

    def do_savepoint(self, connection: Any, name: str) -> None:
        raise dbapi.NotSupportedError("Spark has no transactions, and so no savepoints")

    def is_disconnect(self, error: Exception, connection: Any, cursor: Any) -> bool:
        return isinstance(error, dbapi.InterfaceError) and "connection is closed" in str(error)

    def get_isolation_level_values(self, dbapi_connection: Any) -> list[str]:
        return ["AUTOCOMMIT"]

    def get_isolation_level(self, dbapi_connection: Any) -> str:
        return "AUTOCOMMIT"

    def set_isolation_level(self, dbapi_connection: Any, level: str) -> None:
        if level != "AUTOCOMMIT":
            raise dbapi.NotSupportedError("Spark has no transactions: use AUTOCOMMIT")

    def _get_default_schema_name(self, connection: Any) -> str:
        return str(connection.exec_driver_sql("SELECT current_schema()").scalar())


class DoyenHttpsDialect(DoyenDialect):
    """`doyen+https://`."""

    driver = "https"
    supports_statement_cache = True


def _conf(context: Any) -> Any:
    return context.execution_options.get("doyen_conf") if context else None
