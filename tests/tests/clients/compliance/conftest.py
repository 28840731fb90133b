"""Loads SQLAlchemy's plugin, and fits the suite's own housekeeping to Spark."""

from __future__ import annotations

import re
from typing import Any

import pytest
from sqlalchemy import Delete
from sqlalchemy.ext.compiler import compiles

pytest.register_assert_rewrite("sqlalchemy.testing.assertions")

from sqlalchemy.testing.plugin.pytestplugin import *  # noqa: E402, F403

# The tests that no requirement rules out, under each reason.
EXCLUDED = {
    "the name of a table has only letters, digits and underscores": [
        r"BizarroCharacterTest.test_reflect_comments\[(?!plain-)",
        "QuotedNameArgumentTest",
    ],
    "Spark has no indexes": [r"LongNameBlowoutTest.test_long_convention_name\[ix"],
    "DESCRIBE does not tell NOT NULL": [
        "ComponentReflectionTestExtra.test_nullable_reflection",
        "ComponentReflectionTest.test_get_multi_columns",
    ],
    "Spark 3.5 has no recursive queries": ["CTETest.test_select_recursive"],
}


def pytest_collection_finish(session: Any) -> None:
    for item in session.items:
        name = f"{item.cls.__name__.partition('_')[0]}.{item.name}"
        for reason, patterns in EXCLUDED.items():
            if any(re.match(pattern, name) for pattern in patterns):
                item.add_marker(pytest.mark.skip(reason))


@compiles(Delete, "doyen")
def truncate(delete: Any, compiler: Any, **kw: Any) -> Any:
    """The suite empties its tables after each test, and a Parquet table has no `DELETE`."""
    if delete.whereclause is None:
        return f"TRUNCATE TABLE {compiler.preparer.format_table(delete.table)}"
    return compiler.visit_delete(delete, **kw)
