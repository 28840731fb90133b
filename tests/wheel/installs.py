"""Installs Doyen in each way that the book names, and runs a script with it.

The part `wheel` of `cargo xtask ci --full` runs this. Every session is outside the checkout, has no
Rust in PATH, and belongs to a user who is not root: under root, to `nobody`. Only the builds from
source run as the caller, whose Rust and Cargo variables they use.
"""

from __future__ import annotations

import argparse
import os
import pwd
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

CHECKOUT = Path(__file__).resolve().parents[2]
# An older pip refuses a URL without a host.
CHECKOUT_URL = CHECKOUT.as_uri().replace("file://", "file://localhost", 1)
TIMEOUT = 300
# What pip and uv need to reach their index, and Spark to find Java.
INHERITED = ("PIP_", "UV_", "SSL_CERT_", "JAVA_HOME", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY")

# Tasks need the environment's Python too: no other has the client.
SCRIPT = """\
from importlib.metadata import distribution

import doyen_client.dbapi
import pyspark.pandas
from pyspark.sql import SparkSession

def installed(_):
    import doyen_client
    return doyen_client.__file__

entries = {(entry.group, entry.name) for entry in distribution("doyen").entry_points}
assert {("sqlalchemy.dialects", "doyen"), ("sqlalchemy.dialects", "doyen.https")} <= entries
spark = SparkSession.builder.getOrCreate()
assert spark.sparkContext.parallelize([0]).map(installed).collect() == [doyen_client.__file__]
print(spark.range(10).count(), doyen_client.__file__)
"""


class User:
    """An account without privileges, with an empty home folder."""

    def __init__(self, home: Path) -> None:
        self.home = home
        home.mkdir()
        self.account: dict[str, Any] = {}
        if os.geteuid() == 0:
            nobody = pwd.getpwnam("nobody")
            os.chown(home, nobody.pw_uid, nobody.pw_gid)
            self.account = {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
        tools = home / "tools"
        tools.mkdir()
        for program in Path("/usr/bin").iterdir():
            if not program.name.startswith(("cargo", "rust")):
                (tools / program.name).symlink_to(program)
        self.environment = {
            name: value for name, value in os.environ.items() if name.upper().startswith(INHERITED)
        }
        self.environment.update(HOME=str(home), PATH=str(tools), LANG="C.UTF-8")

    def start(self, *command: str | Path, **options: Any) -> subprocess.Popen[str]:
        return subprocess.Popen(
            command, cwd=self.home, env=self.environment, text=True, **self.account, **options
        )

    def run(self, *command: str | Path) -> str:
        """Returns the standard output of a command that must succeed."""
        with self.start(*command, stdout=subprocess.PIPE) as process:
            try:
                printed, _ = process.communicate(timeout=TIMEOUT)
            finally:
                process.kill()
        assert process.returncode == 0, f"{command} ended with {process.returncode}\n{printed}"
        return printed

    def activate(self, programs: Path) -> None:
        self.environment["PATH"] = f"{programs}:{self.environment['PATH']}"


def wheel(user: User, file: Path) -> str | Path:
    """An activated virtual environment."""
    user.run(sys.executable, "-m", "venv", "venv")
    user.activate(user.home / "venv/bin")
    user.run("pip", "install", "--no-compile", f"{file}[spark]")
    return "doyen"


def uv_tool(user: User, file: Path) -> str | Path:
    """A link to the program of an environment that is not activated."""
    user.run(sys.executable, "-m", "venv", "uv")
    user.run("uv/bin/pip", "install", "uv")
    links = ["--no-index", "--find-links", user.environment["PIP_FIND_LINKS"]]
    user.run("uv/bin/uv", "tool", "install", "--python", sys.executable, *links, f"{file}[spark]")
    user.activate(user.home / ".local/bin")
    return "doyen"


def pip_user(user: User, file: Path) -> str | Path:
    """No environment, and another `python3` comes first in PATH."""
    user.run(sys.executable, "-m", "venv", "other")
    (user.home / "tools/python3").unlink()
    (user.home / "tools/python3").write_text('#!/bin/sh\nexec "$HOME/other/bin/python" "$@"\n')
    (user.home / "tools/python3").chmod(0o755)
    pip = ["other/bin/pip", "--python", sys.executable, "install", "--no-compile"]
    user.environment["PIP_BREAK_SYSTEM_PACKAGES"] = "1"
    user.run(*pip, "--user", "--no-warn-script-location", f"{file}[spark]")
    return user.home / ".local/bin/doyen"


def from_source(user: User, requirement: str) -> Path:
    """A virtual environment that is not activated."""
    programs = user.home / "venv/bin"
    subprocess.run([sys.executable, "-m", "venv", programs.parent], check=True)
    links = ["--find-links", user.environment["PIP_FIND_LINKS"]]
    pip = [str(programs / "pip"), "install", "--no-compile", *links, requirement]
    subprocess.run(pip, cwd=CHECKOUT, check=True)
    return programs / "doyen"


WAYS: dict[str, Callable[[User, Path], str | Path]] = {
    "wheel": wheel,
    "uv": uv_tool,
    "user": pip_user,
    "checkout": lambda user, _: from_source(user, ".[spark]"),
    "git": lambda user, _: from_source(user, f"doyen[spark] @ git+{CHECKOUT_URL}"),
}


@contextmanager
def server(user: User, doyen: str | Path) -> Iterator[str]:
    """Runs `doyen dev`, and yields what it has printed when it is ready."""
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        port = free.getsockname()[1]
    url = user.environment["DOYEN_URL"] = f"http://127.0.0.1:{port}"
    log = user.home / "dev.log"
    with log.open("w") as file:
        process = user.start(doyen, "dev", "--port", str(port), stdout=file, stderr=file)
    try:
        deadline = time.monotonic() + TIMEOUT
        while not is_ready(url) or " run SCRIPT" not in log.read_text():
            assert process.poll() is None and time.monotonic() < deadline, "no server"
            time.sleep(0.1)
        yield log.read_text()
    finally:
        process.send_signal(signal.SIGINT)
        try:
            process.wait(TIMEOUT)
        finally:
            process.kill()
            print(log.read_text(), flush=True)


def is_ready(url: str) -> bool:
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{url}/readyz"):
            return True
    except OSError:
        return False


def first_run(user: User, doyen: str | Path) -> None:
    (user.home / "script.py").write_text(SCRIPT)
    # Any download fails.
    user.environment["DOYEN_MAVEN_CENTRAL"] = (user.home / "nothing").as_uri()
    with server(user, doyen):
        count, client = user.run(doyen, "run", "script.py").split()
        assert count == "10" and user.home in Path(client).parents, (count, client)
    # Only an installation has the libraries of both Scala versions, so the server compiled nothing.
    jars = list(user.home.rglob("jvm/doyen-*.jar"))
    assert jars and all(any(jar.parent.glob("scalactic_2.13-*.jar")) for jar in jars), jars


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("wheel", type=Path)
    parser.add_argument("--way", action="append", choices=WAYS, help="default: all")
    arguments = parser.parse_args()
    os.umask(0o022)
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        folder.chmod(0o755)
        # PySpark comes as sources, which are made a wheel only once.
        file = Path(shutil.copyfile(arguments.wheel, folder / arguments.wheel.name))
        wheels = folder / "wheels"
        subprocess.run([sys.executable, "-m", "venv", folder / "pip"], check=True)
        pip = [str(folder / "pip/bin/pip"), "wheel", "--quiet", "--wheel-dir", str(wheels)]
        # An older pip would need the package `wheel` in the environment.
        subprocess.run([*pip, "--use-pep517", f"{file}[spark]"], check=True)
        (wheels / file.name).unlink()
        for way in arguments.way or WAYS:
            print(f"== {way}", flush=True)
            user = User(folder / way)
            user.environment["PIP_FIND_LINKS"] = str(wheels)
            first_run(user, WAYS[way](user, file))
            shutil.rmtree(user.home)


if __name__ == "__main__":
    main()
