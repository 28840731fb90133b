"""The book's recipes for dbt and Ibis on `doyen dev`, whose tables must last."""

from __future__ import annotations

import re
import sys
from pathlib import Path

from support import Server, User, check, contains, equal, run, write

PAGE = (Path(__file__).parents[3] / "docs/src/tools.md").read_text()
BOOK_ADDRESS = "sc://localhost:15002"
PROJECT = {
    "dbt_project.yml": "{name: shop, profile: shop}",
    "seeds/orders.csv": "customer,amount\nann,5\nbob,4\nann,3\n",
    "models/paid.sql": "select * from {{ ref('orders') }} where amount > 0",
    "models/totals.sql": """{{ config(materialized='table') }}
select customer, sum(amount) as total from {{ ref('paid') }} group by customer""",
    # Each build appends its number. A build that does not find the table begins again with 1.
    "models/builds.sql": """{{ config(materialized='incremental') }}
{% if is_incremental() %} select max(build) + 1 as build from {{ this }}
{% else %} select 1 as build {% endif %}""",
    "models/totals.yml": "models: [{name: totals, columns: [{name: customer, tests: [unique]}]}]",
}

server = Server("dev")
user = User()


def recipe(heading: str, language: str) -> str:
    """The first block in this language below the heading, with this server's address."""
    block = re.search(rf"^## {heading}\n.*?^```{language}\n(.*?)^```", PAGE, re.M | re.S)
    assert block, f"the page has no {language} below {heading}"
    return block[1].replace(BOOK_ADDRESS, server.address)


def builds() -> list[int]:
    return [build for [build] in user.sql("SELECT build FROM shop.builds ORDER BY build")]


def build() -> None:
    commands = recipe("dbt", "sh")
    contains(commands, server.address)
    contains(run("sh", "-ec", commands), "PASS=5 WARN=0 ERROR=0 SKIP=0")


def has_rows_of(count: int) -> None:
    equal(builds(), list(range(1, count + 1)))
    equal(user.sql("SELECT * FROM shop.totals ORDER BY customer"), [["ann", 8], ["bob", 4]])
    equal(user.sql("SELECT count(*) FROM shop.paid"), [[3]])


def dbt_keeps_its_rows() -> None:
    build()
    has_rows_of(1)

    user.kill_driver()
    build()
    has_rows_of(2)

    # The default of 30 minutes is too long for a test.
    server.stop()
    server.start("--set", "doyen.personal-contexts.settings.doyen.idle-timeout=20s")
    has_rows_of(2)
    build()
    contains(user.wait_for_end(user.personal), "idle")
    build()
    has_rows_of(4)


def dbt_builds_in_four_threads() -> None:
    for number in range(4):
        write(f"models/wide/t{number}.sql", "{{ config(materialized='table') }} select 1 as n")
    command = ["dbt", "run", "--select", "wide", "--threads", "4"]
    contains(run(*command, SPARK_REMOTE=server.address), "PASS=4 WARN=0 ERROR=0")
    equal(user.sql("SELECT count(*) FROM shop.t0, shop.t1, shop.t2, shop.t3"), [[1]])


def ibis_sums_a_table() -> None:
    script = recipe("Ibis", "python")
    contains(script, server.address)
    # The second run overwrites the table.
    for _ in range(2):
        equal(run(sys.executable, "-c", script), "42\n")
    equal(user.sql("SELECT count(*) FROM orders"), [[2]])


with server:
    for name, text in {**PROJECT, "profiles.yml": recipe("dbt", "yaml")}.items():
        write(name, text)
    check(dbt_keeps_its_rows, dbt_builds_in_four_threads, ibis_sums_a_table)
