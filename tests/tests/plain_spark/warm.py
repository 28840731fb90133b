"""Compares applications in warm JVMs with cold ones, and with ``spark-submit``.

It writes into its working folder. The server is on this host, and has one pool for applications
with ``JAVA_OPTIONS``. For the check `state`, it has the files of `write_site` in ``warm.rs``.
"""

from __future__ import annotations

import argparse
import difflib
import os
import re
import shutil
import subprocess
import sys
import time
import urllib.request
import zipfile
from pathlib import Path
from typing import NamedTuple

import pyspark
import run_generator
import runs
import submitted
from compare import EXECUTORS, SETTINGS, seeds
from run_generator import Kind, Step
from run_process import WAIT_S, conf_options

PROBES = Path(__file__).with_name("probes") / "warm"
SPARK = Path(pyspark.__file__).parent
WARM = "doyen: started in a warm JVM"
COLD = "doyen: no warm spare was used: "
EXAMPLES = [
    ["pagerank.py", str(SPARK / "data/mllib/pagerank_data.txt"), "2"],
    ["ml/pipeline_example.py"],
]
IVY = """<ivysettings><settings defaultResolver="here"/><resolvers><filesystem name="here">
<artifact pattern="%s/[artifact]-[revision].[ext]"/></filesystem></resolvers></ivysettings>"""


class Printed(NamedTuple):
    lines: list[str]
    errors: str


def execute(command: list[str], code: int = 0) -> Printed:
    done = subprocess.run(
        command, env=submitted.environment(), capture_output=True, text=True, timeout=WAIT_S
    )
    assert done.returncode == code, f"{command}: {done.returncode}\n{done.stdout}\n{done.stderr}"
    return Printed(done.stdout.splitlines(), done.stderr)


def assert_equal(warm: list[str], cold: list[str]) -> None:
    assert cold, "nothing was printed"
    assert warm == cold, "\n".join(difflib.unified_diff(cold, warm, "cold", "warm", n=0))


def probes_jar() -> str:
    jar = Path("probes.jar").absolute()
    if not jar.exists():
        sources = [str(path) for path in PROBES.glob("*.java")]
        execute(["javac", "-proc:none", "-cp", f"{SPARK}/jars/*", "-d", "classes", *sources])
        with zipfile.ZipFile(jar, "w") as archive:
            for path in Path("classes").iterdir():
                archive.write(path, path.name)
            services = "META-INF/services/org.apache.hadoop"
            archive.writestr(f"{services}.fs.FileSystem", "Plugins$Files")
            archive.writestr(f"{services}.io.compress.CompressionCodec", "Plugins$Codec")
    return str(jar)


class Checks:
    def __init__(self, options: argparse.Namespace) -> None:
        self._options = options
        self._settings = dict(SETTINGS)
        if options.master:
            self._settings.update(EXECUTORS, **{"spark.master": options.master})
        doyen = ["env", f"DOYEN_URL={options.url}", options.doyen, "run"]
        self._run = [*doyen, *conf_options(self._settings)]
        self._submit = [submitted.script("spark-submit"), *conf_options(self._settings)]

    def state(self) -> None:
        arguments = ["--env", "DAY=monday", "--conf", "spark.hadoop.shop.region=north"]
        arguments += ["--conf", "spark.hadoop.fs.permissions.umask-mode=077"]
        # A name in the native library that the script loads last.
        arguments += ["--env", "gss_import_name=1"]
        if self._options.user_id != os.getuid():
            # This test's Python may lie in root's home.
            arguments += ["--conf", "spark.pyspark.python=/usr/bin/python3"]
        arguments += ["--jars", probes_jar(), str(PROBES / "state.py"), "--", "a b", ""]
        warm = self._warm(arguments, 7)
        assert len(os.listdir("events")) == 1, "a warm-up has written an event log"
        assert_equal(warm.lines, self._cold(arguments, 7).lines)
        assert "on standard error" not in "".join(warm.lines), warm.lines
        assert f"user id: {self._options.user_id}" in warm.lines, warm.lines
        late = re.findall(r"doyen: the system property (\S+)", warm.errors)
        assert late == ["io.netty.noUnsafe"], warm.errors
        doubtful = re.findall(r"doyen: the application has set (\S+),", warm.errors)
        assert doubtful == ["spark.unsafe.exceptionOnMemoryLeak"], warm.errors
        native = re.findall(r"doyen: (\S+) may read the variable (\w+)", warm.errors)
        assert native == [("libj2gss.so", "gss_import_name")], warm.errors

    def leftovers(self) -> None:
        arguments = ["--class", "Leftovers", probes_jar()]
        warm, plain = self._warm([*arguments, "check"], 1), execute([*self._submit, *arguments], 1)
        clean, planted = [line for line in warm.lines if line.startswith("check: ")]
        assert clean == "check: passed", clean
        assert "a part of the warm-up: Leftovers.planted" in planted, planted
        assert warm.lines[-2:] == plain.lines[-2:] == ["after main", "hook"], warm.lines
        assert_equal(*(re.findall("Exception in thread.*", it.errors)[:1] for it in (warm, plain)))

    def kill(self) -> None:
        """The server must relay Spark's UI."""
        printed = self._warm(["--conf", "spark.ui.enabled=true", str(PROBES / "kill.py")])
        if "JAVA_HOME" in os.environ:
            assert os.path.realpath(os.environ["JAVA_HOME"]) in printed.lines, printed

    def reasons(self) -> None:
        self._warm([str(PROBES / "fit.py")])
        self._await_spare()
        Path("once.py").write_text("print('once')")
        lines, errors = execute([*self._run, "--conf", "spark.ssl.enabled=false", "once.py"])
        assert re.search(f"{COLD}.*spark.ssl.enabled", errors) and WARM not in errors, errors
        assert lines == ["once"], lines

    def tables(self) -> None:
        jars = [Path(shutil.copy(jar, Path.cwd())) for jar in self._options.delta.split(":")]
        packages = ",".join("io.delta:" + ":".join(jar.stem.rsplit("-", 1)) for jar in jars)
        Path("ivy.xml").write_text(IVY % Path.cwd())
        ivy = {"spark.jars.ivySettings": "ivy.xml", "spark.jars.ivy": "ivy"}
        arguments = conf_options({key: str(Path(name).absolute()) for key, name in ivy.items()})
        warm = self._warm([*arguments, "--packages", packages, str(PROBES / "tables.py")])
        assert warm.lines[-2:] == ["tables: ['of_delta', 'of_hive']", "sum: 6"], warm
        assert not re.search("doyen: the (system property|application has)", warm.errors), warm

    def examples(self) -> None:
        for name, *rest in EXAMPLES:
            arguments = [str(SPARK / "examples/src/main/python" / name), *rest]
            warm, plain = self._warm(arguments), execute([*self._submit, *arguments])
            # spark-submit merges a script's standard error into its standard output.
            errors = set(warm.errors.splitlines()) - {""}
            assert_equal(warm.lines, [line for line in plain.lines if line not in errors])

    def generated(self) -> None:
        """A run of `run_generator` with every block, and a killed one."""
        oracle = runs.Oracle(self._settings)
        for seed in seeds(1):
            first, *others = run_generator.generate(seed, has_delta=False, is_short=True)
            for step in [first, *(step for step in others if step.kind is Kind.KILLED)]:
                self._compare(step, oracle)

    def _compare(self, step: Step, oracle: runs.Oracle) -> None:
        self._await_spare()
        [(process, found)] = runs.perform(self._run, step, "warm")
        assert any(line.startswith(WARM) for line in process.warnings()), process.warnings()
        lines = list(runs.differences(found, oracle.outcome(step.kind, step.runs[0]), []))
        assert not lines, "\n".join([str(step), *lines, *process.last_lines()])

    def _warm(self, arguments: list[str], code: int = 0) -> Printed:
        self._await_spare()
        printed = execute([*self._run, *arguments], code)
        assert WARM in printed.errors and COLD not in printed.errors, printed.errors
        return printed

    def _cold(self, arguments: list[str], code: int) -> Printed:
        printed = execute([*self._run, "--conf", "spark.driver.memory=1024m", *arguments], code)
        assert re.search(f"{COLD}.*spark.driver.memory", printed.errors), printed.errors
        return printed

    def _await_spare(self) -> None:
        deadline = time.monotonic() + WAIT_S
        while True:
            with urllib.request.urlopen(f"{self._options.url}/spares") as response:
                pools = response.read().decode()
            if '"READY"' in pools:
                return
            assert time.monotonic() < deadline and '"error"' not in pools, pools
            time.sleep(0.5)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checks", nargs="+", choices=[it for it in vars(Checks) if it[0] != "_"])
    parser.add_argument("--url", required=True)
    parser.add_argument("--doyen", required=True, help="the program")
    parser.add_argument("--delta", metavar="CLASS_PATH")
    parser.add_argument("--master", help="a standalone master with a free core")
    parser.add_argument("--user-id", default=os.getuid(), help="that of doyen.engine-user")
    options = parser.parse_args()
    os.environ["PYSPARK_PYTHON"] = sys.executable
    for check in options.checks:
        getattr(Checks(options), check)()
        print(f"{check}: agreed", flush=True)


if __name__ == "__main__":
    main()
