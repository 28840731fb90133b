"""`doyen sql` on a pseudo-terminal."""

from __future__ import annotations

import contextlib
import fcntl
import os
import re
import select
import signal
import struct
import subprocess
import termios

from support import (
    DOYEN,
    ENDLESS,
    ENVIRONMENT,
    NEEDS_A_CORE,
    Server,
    User,
    check,
    contains,
    equal,
    until,
)

CTRL_C, CTRL_D, CTRL_R, UP = "\x03", "\x04", "\x12", "\x1b[A"
ESCAPES = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]|\r")
TIMING = r"rows? in [\d.]+ s\n"

user = User()


class Prompt:
    def __init__(self) -> None:
        self.keyboard, self.terminal = os.openpty()
        fcntl.ioctl(self.terminal, termios.TIOCSWINSZ, struct.pack("4H", 40, 200, 0, 0))
        self.modes = termios.tcgetattr(self.terminal)
        self.process = subprocess.Popen(
            [DOYEN, "sql"],
            env=ENVIRONMENT,
            stdin=self.terminal,
            stdout=self.terminal,
            stderr=self.terminal,
            start_new_session=True,
            preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY),
        )
        self.unread = b""
        self.read("sql> ")

    def __enter__(self) -> Prompt:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()
        os.close(self.keyboard)
        os.close(self.terminal)

    def type(self, keys: str) -> None:
        os.write(self.keyboard, keys.encode())

    def screen(self) -> str:
        while select.select([self.keyboard], [], [], 0)[0]:
            self.unread += os.read(self.keyboard, 65536)
        return ESCAPES.sub("", self.unread.decode(errors="replace"))

    def read(self, pattern: str) -> str:
        """Returns what has appeared since the last call, once it has the pattern."""
        with contextlib.suppress(AssertionError):
            until(pattern, lambda: re.search(pattern, self.screen(), re.S) or self.has_ended())
        text, self.unread = self.screen(), b""
        assert re.search(pattern, text, re.S), f"no {pattern!r} in {text!r}"
        return text

    def enter(self, keys: str, outcome: str = TIMING) -> str:
        self.type(keys + "\r")
        return self.read(outcome + ".*sql> $")

    def value(self, keys: str) -> str:
        """The only value of the last statement."""
        text = self.enter(keys, "1 " + TIMING)
        return re.findall(r"([^\n]*)\n1 row in", text)[-1].strip()

    def has_ended(self) -> bool:
        return self.process.poll() is not None

    def end(self) -> int:
        """Waits for the exit, which must leave the terminal as it was."""
        until("the prompt ends", self.has_ended, 30)
        equal(termios.tcgetattr(self.terminal), self.modes)
        return self.process.returncode

    def start_endless_query(self, rest: str = "") -> str:
        self.type(f"{ENDLESS};{rest}\r")
        [job] = until("the query runs", lambda: user.json("jobs", "--status", "running"))
        return job["jobId"]


def status(job: str) -> str:
    return user.json("jobs", job)["status"]


def statements_share_a_session() -> None:
    with Prompt() as prompt:
        prompt.enter("CREATE TEMPORARY VIEW few AS SELECT * FROM range(3);", "0 " + TIMING)
        equal(prompt.value("SELECT count(*) AS n\rFROM few;"), "3")
        equal(prompt.value("SELECT concat('é;\r', 'b') = 'é;\\nb' -- c;\r;"), "true")
        prompt.enter("SET spark.sql.session.timeZone=Asia/Tokyo;")
        equal(prompt.value("SELECT current_timezone();"), "Asia/Tokyo")
        prompt.enter("CREATE DATABASE shop;")
        prompt.enter("USE shop;")
        equal(prompt.value("SELECT current_database();"), "shop")
        prompt.enter("SELECT * FROM absent;", "TABLE_OR_VIEW_NOT_FOUND")
        prompt.enter("SELEC 1;", "PARSE_SYNTAX_ERROR")
        equal(prompt.value("SELECT count(*) FROM few;"), "3")
        with Prompt() as other:
            equal(other.value("SELECT current_database();"), "default")
            other.enter("SELECT * FROM few;", "TABLE_OR_VIEW_NOT_FOUND")
        prompt.type(CTRL_D)
        equal(prompt.end(), 0)


def each_statement_of_a_line_prints_its_rows() -> None:
    with Prompt() as prompt:
        contains(prompt.enter("SELECT 111 * 2; SELECT 111 * 3;", "333.*" + TIMING), "222")


def history_outlives_the_prompt() -> None:
    with Prompt() as prompt:
        prompt.value("SELECT 1000 + 1 AS searched;")
        prompt.value("SELECT 1000\r+ 2;")
        prompt.value(" SELECT 1000 + 3;")
        prompt.type(CTRL_D)
        equal(prompt.end(), 0)
    with Prompt() as prompt:
        equal(prompt.value(UP), "1002")
        equal(prompt.value(CTRL_R + "searched"), "1001")


def ctrl_c_kills_the_query() -> None:
    with Prompt() as prompt:
        prompt.enter("CREATE TEMPORARY VIEW kept AS SELECT 7;")
        for rest in ["", " DROP VIEW kept;"]:
            job = prompt.start_endless_query(rest)
            prompt.screen()
            prompt.unread = b""
            prompt.type(CTRL_C)
            prompt.read("(?i)kill.*sql> $")
            until("it is killed", lambda job=job: status(job) == "KILLED", 60)
            equal(prompt.value("SELECT * FROM kept;"), "7")
            equal(prompt.value(f"{NEEDS_A_CORE};"), "3")


def ctrl_c_discards_what_is_typed() -> None:
    with Prompt() as prompt:
        prompt.type("SELECT 'half\rtyped")
        prompt.read("typed")
        prompt.type(CTRL_C)
        prompt.read("\nsql> $")
        equal(prompt.value("SELECT 6 * 7;"), "42")


def sigterm_ends_an_idle_prompt() -> None:
    with Prompt() as prompt:
        prompt.value("SELECT 1;")
        prompt.process.terminate()
        assert prompt.end() in (-signal.SIGTERM, 130, 143), prompt.process.returncode


def sigterm_leaves_the_query_running() -> None:
    with Prompt() as prompt:
        job = prompt.start_endless_query()
        try:
            prompt.process.terminate()
            assert prompt.end() != 0
            equal(status(job), "RUNNING")
        finally:
            user.doyen("kill", job)


def piped_input_is_a_script() -> None:
    script = "CREATE TEMPORARY VIEW v AS SELECT 5 AS n;\nSELECT n\nFROM v;\n"
    equal(user.doyen("sql", "--format", "csv", stdin=script), "n\n5\n")
    contains(user.doyen("sql", stdin="SELECT * FROM v", code=3), "TABLE_OR_VIEW_NOT_FOUND")


def the_end_of_the_context_is_reported() -> None:
    with Prompt() as prompt:
        prompt.enter("SET spark.sql.session.timeZone=Asia/Tokyo;")
        user.doyen("contexts", "delete", user.personal)
        told = prompt.enter("SELECT current_timezone();", "session")
        assert not re.search(TIMING, told), told
        equal(prompt.value("SELECT current_timezone() = 'Asia/Tokyo';"), "false")


with Server("server"):
    check(
        statements_share_a_session,
        each_statement_of_a_line_prints_its_rows,
        history_outlives_the_prompt,
        ctrl_c_kills_the_query,
        ctrl_c_discards_what_is_typed,
        sigterm_ends_an_idle_prompt,
        sigterm_leaves_the_query_running,
        piped_input_is_a_script,
        the_end_of_the_context_is_reported,
    )
