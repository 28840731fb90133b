"""Sequences of statements, of which each step goes through one door.

In a statement, ``@`` stands for a prefix that no other run has, and ``FILES`` for a folder.
"""

from __future__ import annotations

import itertools
from concurrent.futures import ThreadPoolExecutor
from random import Random
from typing import NamedTuple

from doors import Door, Doyen
from plain import Plain
from shrinking import shrink, without_parts
from steps import CACHED

RUNS = itertools.count()
COUNT_FILES = "select count(*) as n from csv.`FILES`"
CACHE_FILES = f"cache table own as {COUNT_FILES}; select * from own"
UDF = "org.apache.hadoop.hive.ql.udf.generic.GenericUDF"
# Definitions that give different results.
HIVE_FUNCTIONS = [f"as '{UDF}{kind}'" for kind in ("Upper", "Lower")]
SQL_FUNCTIONS = [f"(s string) returns string return {kind}(s)" for kind in ("upper", "lower")]
SETTING_VALUES = ["7", "logs--eu", "/data/2026/*", "/a/*/b/*.csv", "-a --b", "a/*b*/c", "x=y, z"]


class Step(NamedTuple):
    door: Door | None
    statements: str


ADD_FILE = Step(None, "another program adds a file to FILES")


class Generator:
    """Tracks the tables, so that most statements succeed. Errors are compared too."""

    def __init__(self, seed: int, formats: list[str], functions: list[str]) -> None:
        self._random = Random(seed)
        self._formats = formats
        self._functions = functions
        self._columns: dict[str, list[str]] = {}
        self._views: list[str] = []
        self._numbers = itertools.count(1)

    def steps(self, count: int) -> list[Step]:
        return [self._step() for _ in range(count)]

    def _step(self) -> Step:
        choice = self._random.choice
        door = choice(list(Door))
        table = choice(["@a", "@a", "@b"])
        if table not in self._columns:
            return Step(door, self._create(table))
        read = f"select * from {table}"
        kind = choice([*["read"] * 5, *["write"] * 3, "alter", "view", "cache", "files", "other"])
        if kind == "read":
            return Step(door, f"select * from {choice([table] * 3 + self._views[-2:])}")
        if kind == "write":
            return Step(door, self._write(table) + choice(["", f"; {read}"]))
        if kind == "alter":
            return Step(door, self._alter(table))
        if kind == "view":
            return Step(door, self._view(table))
        if kind == "cache":
            verb = choice(["cache", "cache lazy", "uncache", "refresh"])
            return Step(door, f"{verb} table {table}")
        if kind == "files":
            cached = {Door.QUERY: CACHE_FILES}
            cached[Door.JOB] = cached[Door.APPLICATION] = CACHED + COUNT_FILES
            return choice([ADD_FILE, Step(door, cached.get(door, COUNT_FILES))])
        return Step(door, choice([self._setting(), self._function()]))

    def _create(self, table: str) -> str:
        self._columns[table] = ["n", "p"]
        using = self._random.choice(self._formats)
        partitions = self._random.choice(["", " partitioned by (p)" * (using != "hive")])
        return f"create table {table} using {using}{partitions} as {self._row(table)}"

    def _row(self, table: str) -> str:
        number = next(self._numbers)
        cells = [f"{number % 2 if name == 'p' else number} {name}" for name in self._columns[table]]
        return f"select {', '.join(cells)}"

    def _write(self, table: str) -> str:
        target = f"{table} ({', '.join(self._columns[table])})"
        writes = [
            f"insert into {target} {self._row(table)}",
            f"insert overwrite {target} {self._row(table)}",
            f"with r as ({self._row(table)}) insert into {target} select * from r",
        ]
        if "delta" in self._formats:
            writes += [f"delete from {table} where p = 0", f"update {table} set n = -n"]
        return self._random.choice(writes)

    def _alter(self, table: str) -> str:
        kind = self._random.choice(["column", "drop", "rename", "truncate"])
        number = next(self._numbers)
        if kind == "column":
            self._columns[table].append(f"c{number}")
            return f"alter table {table} add columns (c{number} int)"
        if kind == "truncate":
            return f"truncate table {table}"
        del self._columns[table]
        if kind == "drop":
            return f"drop table {table}"
        return f"alter table {table} rename to @old{number}"

    def _view(self, table: str) -> str:
        kind, name, database = self._random.choice(
            [("", "@v", ""), ("temp", "@t", ""), ("global temp", "@g", "global_temp.")]
        )
        if database + name in self._views and self._random.random() < 0.3:
            return f"drop view {database}{name}"
        self._views.append(database + name)
        body = f"select n + {next(self._numbers)} as n from {table}"
        return f"create or replace {kind} view {name} as {body}; select * from {database}{name}"

    def _setting(self) -> str:
        setting = f"set my.@key={self._random.choice(SETTING_VALUES)}"
        variable = "set hivevar:@n=3; select id from range(5) where id < ${hivevar:@n}"
        read = "select '${my.@key}'"
        return self._random.choice([setting, f"{setting}; {read}", read, "reset my.@key", variable])

    def _function(self) -> str:
        """Without Hive, Spark 3.5 lists such a function but cannot call it."""
        body = self._random.choice(self._functions or HIVE_FUNCTIONS)
        use = "select @f('Ab')" if self._functions else "show user functions like '*@f'"
        create = f"create or replace function @f {body}; {use}"
        return self._random.choice([create, create, use, use, "drop function if exists @f"])


def check_known(doyen: Doyen, plain: Plain, using: str, functions: list[str]) -> None:
    """Sequences that have given wrong answers."""
    read = "select * from @a"
    known = [
        Step(Door.QUERY, f"create table @a using {using} as select 1 n"),
        *(Step(door, read) for door in (Door.QUERY, Door.JOB, Door.SESSION, Door.CONNECT)),
        Step(Door.APPLICATION, f"insert into @a values (2); {CACHED}{COUNT_FILES}"),
        *(Step(door, read) for door in (Door.QUERY, Door.JOB, Door.SESSION)),
        Step(Door.CONNECT, f"refresh table @a; {read}"),
        ADD_FILE,
        Step(Door.QUERY, CACHE_FILES),
        ADD_FILE,
        Step(Door.JOB, CACHED + COUNT_FILES),
        ADD_FILE,
        Step(Door.SESSION, COUNT_FILES),
        Step(Door.CONNECT, f"cache table @kept as {COUNT_FILES}"),
        ADD_FILE,
        Step(Door.QUERY, f"refresh FILES; {COUNT_FILES}"),
        Step(Door.QUERY, "refresh 'FILES'--it's a comment\n; refresh table @a--it's another"),
        *(Step(Door.QUERY, f"set k={value}; set l=${{k}} {value}") for value in SETTING_VALUES),
        Step(Door.QUERY, "set hivevar:n=3; select id from range(5) where id < ${hivevar:n}"),
    ]
    for body in functions:
        known.append(Step(Door.QUERY, f"create or replace function @f {body}"))
        known += [Step(door, "select @f('Ab')") for door in Door]
        known.append(Step(Door.JOB, f"create or replace temporary function @temp {body}"))
        known += [Step(door, "select @temp('Ab')") for door in (Door.JOB, Door.QUERY)]
    check(doyen, plain, "the known sequence", known, errors_max=0)


def check(
    doyen: Doyen, plain: Plain, title: str, steps: list[Step], errors_max: float = 0.4
) -> None:
    """``errors_max`` is the share of steps that may fail on both sides, which shows little."""
    run = _run(doyen, plain, steps)
    print(f"{title}: {run}", flush=True)
    if run.difference is None:
        assert run.errors <= errors_max * len(steps), title
        return
    few = shrink(
        steps[: run.steps], without_parts, lambda fewer: _run(doyen, plain, fewer).difference
    )
    lines = [f"  {step.door.value if step.door else '':12}{step.statements}" for step in few]
    difference = _run(doyen, plain, few).difference or f"only once: {run.difference}"
    raise AssertionError("\n".join([f"{title}, shrunk:", *lines, difference]))


class Run(NamedTuple):
    steps: int
    errors: int
    difference: str | None = None


def _run(doyen: Doyen, plain: Plain, steps: list[Step]) -> Run:
    prefix = f"r{next(RUNS)}_"
    folders = [side.folder / f"{prefix}--files" for side in (doyen, plain)]
    errors = 0
    for number, step in enumerate([ADD_FILE, *steps]):
        if step.door is None:
            for folder in folders:
                folder.mkdir(parents=True, exist_ok=True)
                (folder / f"{number}.csv").write_text("1\n")
            continue
        text = step.statements.replace("@", prefix)
        ours, theirs = (text.replace("FILES", str(folder)).split("; ") for folder in folders)
        with ThreadPoolExecutor() as pool:
            found = pool.submit(doyen.run, step.door, ours)
            expected = plain.run(step.door, theirs, f"{prefix}f")
        if found.result() != expected:
            return Run(number, errors, f"{text}: Doyen gives {found.result()}, Spark {expected}")
        errors += isinstance(expected, str)
    return Run(len(steps), errors)
