"""Two users on a server with logins: who they are in Spark, and their sessions of Spark Connect."""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
import sys
import traceback
from typing import Any, Callable, Iterator

from pyspark.sql import SparkSession
from pyspark.sql.connect.session import SparkSession as Client
from support import (
    ENDLESS,
    IS_SPARK_3,
    NEEDS_A_CORE,
    Server,
    User,
    check,
    contains,
    equal,
    until,
    write,
)

SHARED = ("--context", "shared")
WHO = "SELECT current_user(), user()"
SCRIPT = f"""from pyspark.sql import SparkSession
print("I am", *SparkSession.builder.getOrCreate().sql("{WHO}").first())"""
QUERY = """import sys
from pyspark.sql import SparkSession
frame = SparkSession.builder.remote(sys.argv[1]).getOrCreate().sql(sys.argv[2])
print("analysed", flush=True)
frame.collect()"""
ENDED = "SESSION_(CLOSED|CHANGED|NOT_FOUND)"

ann, bob = User("ann"), User("bob")
BOTH = [ann, bob]
server = Server("server", "doyen.token-file = tokens\n")


def url(user: User, context: str = "") -> str:
    address = f"{server.address}/;authorization=Bearer%20{user.token}"
    return f"{address};context={context}" if context else address


def connect(user: User, context: str = "shared") -> Any:
    return Client(connection=url(user, context))


def rows(frame: Any) -> list[list[Any]]:
    return [list(row) for row in frame.collect()]


def fails(pattern: str, action: Callable[[], Any]) -> None:
    try:
        outcome = action()
    except Exception as error:
        assert re.search(pattern, str(error)), f"no {pattern!r} in {error}"
    else:
        raise AssertionError(f"no error, but {outcome!r}")


@contextlib.contextmanager
def livy(user: User) -> Iterator[Callable[[str, str], Any]]:
    """A session in the shared context, as a function of a kind and code."""
    created = user.http("POST", "/sessions", {"conf": {"doyen.context": "shared"}})
    path = f"/sessions/{created['id']}"

    def execute(kind: str, code: str) -> Any:
        number = user.http("POST", f"{path}/statements", {"kind": kind, "code": code})["id"]
        statement = f"{path}/statements/{number}"
        output = until("the cell ends", lambda: user.http("GET", statement)["output"])
        assert output["status"] == "ok", output
        data = output["data"]
        return data["application/json"]["data"] if kind == "sql" else data["text/plain"]

    try:
        until("the session is idle", lambda: user.http("GET", path)["state"] == "idle")
        yield execute
    finally:
        user.http("DELETE", path)


def share_a_context() -> None:
    ann.doyen("contexts", "create", "shared")
    ann.doyen("share", "context", "shared", "use", "--with-user", "bob")
    table = "CREATE TABLE pay USING parquet AS VALUES ('ann', 1), ('bob', 2) AS pay(name, amount)"
    ann.sql(table, *SHARED)


def current_user_is_the_login() -> None:
    script = write("who.py", SCRIPT)
    for user in BOTH:
        twice = [user.name, user.name]
        equal(user.sql(WHO, *SHARED), [twice])
        equal(rows(connect(user).sql(WHO)), [twice])
        with livy(user) as execute:
            equal(execute("sql", WHO), [twice])
            equal(execute("pyspark", f"list(spark.sql('{WHO}').first())"), str(twice))
        contains(user.doyen("run", script, *SHARED), f"I am {user.name} {user.name}\n")
    contains(bob.doyen("run", script), "I am bob bob\n")


def bob_gets_his_own_row(view: str) -> None:
    query = f"SELECT name FROM {view}"
    seen = {"sql": bob.sql(query, *SHARED), "connect": rows(connect(bob).sql(query))}
    with livy(bob) as execute:
        seen["livy"] = execute("sql", query)
    equal(seen, {door: [["bob"]] for door in seen})


def create_view(name: str) -> None:
    ann.sql(f"CREATE VIEW {name} AS SELECT * FROM pay WHERE name = current_user()", *SHARED)


def cache_table_keeps_users_apart() -> None:
    create_view("by_sql")
    spark = connect(ann)
    spark.sql("CACHE TABLE by_sql")
    equal(rows(spark.table("by_sql")), [["ann", 1]])
    bob_gets_his_own_row("by_sql")
    assert spark.catalog.isCached("by_sql")
    spark.catalog.clearCache()


def a_cached_frame_keeps_users_apart() -> None:
    create_view("by_frame")
    spark = connect(ann)
    equal(rows(spark.table("by_frame").cache()), [["ann", 1]])
    bob_gets_his_own_row("by_frame")
    assert spark.table("by_frame").storageLevel.useMemory
    spark.catalog.clearCache()


def a_notebooks_cache_keeps_users_apart() -> None:
    create_view("by_cell")
    with livy(ann) as execute:
        equal(execute("pyspark", "spark.table('by_cell').cache().first().name"), "'ann'")
        bob_gets_his_own_row("by_cell")
        equal(execute("pyspark", "spark.catalog.isCached('by_cell')"), "True")
        execute("sql", "CLEAR CACHE")


def a_default_is_the_user_who_inserts() -> None:
    columns = "door STRING, author STRING DEFAULT current_user()"
    ann.sql(f"CREATE TABLE notes ({columns}) USING parquet", *SHARED)
    insert = "INSERT INTO notes (door) VALUES ('{}')".format
    bob.sql(insert("sql"), *SHARED)
    connect(bob).sql(insert("connect"))
    with livy(bob) as execute:
        execute("sql", insert("livy"))
    authors = dict(ann.sql("SELECT * FROM notes", *SHARED))
    equal(authors, {"sql": "bob", "connect": "bob", "livy": "bob"})


def ending_a_session_frees_its_cache() -> None:
    spark, watcher = connect(bob), connect(ann)
    equal(spark.range(77).cache().count(), 77)
    assert watcher.range(77).storageLevel.useMemory
    session = spark.client._session_id
    listed = f"{session} +OPEN .* session of bob"
    until("it is listed", lambda: re.search(listed, ann.doyen("contexts", "show", "shared")), 60)
    bob.doyen("kill", session)
    until("the cache is freed", lambda: not watcher.range(77).storageLevel.useMemory, 60)
    for _ in range(2):
        fails(ENDED, lambda: rows(spark.sql("SELECT 1")))


def only_its_user_kills_the_query_of_a_dead_client() -> None:
    command = [sys.executable, "-c", QUERY, url(ann, "shared"), ENDLESS]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as client:
        try:
            # Before that, `sql()` is a short query with the same text.
            equal(client.stdout.readline(), "analysed\n")
            # The list is a second old, so the short one can still be shown as running.
            listed = r"(?s)(\S+) +RUNNING [^\n]* endless .* FINISHED [^\n]* endless "
            show = ["contexts", "show", "shared"]
            query = until("it is listed", lambda: re.search(listed, ann.doyen(*show)))[1]
            assert re.search(f"{query} +RUNNING .* endless .* ann\n", ann.doyen("jobs"))
        finally:
            client.kill()
    for command in [["jobs"], ["contexts", "show", "shared"]]:
        assert query not in bob.doyen(*command)
    contains(bob.doyen("kill", query, code=1), "404")
    for command in [["jobs"], ["jobs", query[:8]], ["contexts", "show", "shared"]]:
        assert re.search(f"{query} +RUNNING", ann.doyen(*command))
    contains(ann.doyen("kill", query[:8]), f"Killed Spark Connect query {query}")
    until("it has ended", lambda: "RUNNING" not in ann.doyen("jobs"), 60)
    equal(bob.sql(NEEDS_A_CORE, "--timeout", "60s", *SHARED), [[3]])


def a_deleted_context_ends_its_sessions() -> None:
    spark = connect(bob)
    equal(spark.range(2).count(), 2)
    ann.doyen("contexts", "delete", "shared")
    fails("context shared not found", lambda: spark.range(2).count())


def personal_contexts_are_apart() -> None:
    ann.sql("CREATE TABLE drafts USING parquet AS SELECT current_user() AS author")
    equal(rows(connect(ann, "").table("drafts")), [["ann"]])
    equal(rows(connect(bob, "").sql("SHOW TABLES")), [])
    for user in BOTH:
        equal([context["name"] for context in user.json("contexts")], [user.personal])
    contains(bob.doyen("sql", "SELECT 1", "--context", ann.personal, code=1), ann.personal)
    fails(ann.personal, lambda: connect(bob, ann.personal).range(1).count())
    bob.doyen("contexts", "delete", bob.personal)


def a_killed_driver_ends_the_session() -> None:
    ann.sql("CREATE TABLE lasting USING parquet AS SELECT 42")
    spark = SparkSession.builder.remote(url(ann)).getOrCreate()
    spark.range(3).createTempView("few")
    ann.kill_driver()
    fails(ENDED, lambda: rows(spark.sql("SELECT 1")))
    # The next driver must not take the old session's id for a new session.
    equal(ann.sql("SELECT * FROM lasting"), [[42]])
    if IS_SPARK_3:
        fails(ENDED, lambda: rows(spark.sql("SELECT 1")))
    spark.stop()
    spark = SparkSession.builder.remote(url(ann)).getOrCreate()
    equal(rows(spark.table("lasting")), [[42]])
    assert not spark.catalog.tableExists("few")
    spark.stop()


try:
    with server:
        check(
            share_a_context,
            current_user_is_the_login,
            cache_table_keeps_users_apart,
            a_cached_frame_keeps_users_apart,
            a_notebooks_cache_keeps_users_apart,
            a_default_is_the_user_who_inserts,
            ending_a_session_frees_its_cache,
            only_its_user_kills_the_query_of_a_dead_client,
            a_deleted_context_ends_its_sessions,
            personal_contexts_are_apart,
            a_killed_driver_ends_the_session,
        )
except BaseException:
    traceback.print_exc()
    os._exit(1)
# At a normal exit, clients of Spark 4 retry for minutes to reach the server that has stopped.
os._exit(0)
