"""Starts a generated run with ``spark-submit`` or ``doyen run``, and reads what it has done."""

from __future__ import annotations

import gzip
import io
import json
import os
import signal
import subprocess
import tarfile
import threading
import zipfile
from contextlib import suppress
from pathlib import Path
from typing import Any, Dict

import pyarrow.parquet
import submitted
from doors import until
from run_generator import Run

Outcome = Dict[str, Any]
BATCHES = 3
WAIT_S = 600


class Stage:
    """The folder of runs that run at once, with the input of their stream."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._stream = folder / "stream"
        self._processes: list[Process] = []
        (self._stream / "in").mkdir(parents=True)
        for number in range(BATCHES):
            path = self._stream / f"in/{number}"
            path.write_text(f"{number}\n")
            # Spark takes the oldest file first.
            os.utime(path, (0, path.stat().st_mtime - 60 * (BATCHES - number)))

    def __enter__(self) -> Stage:
        return self

    def __exit__(self, *_: object) -> None:
        for process in self._processes:
            process.send(signal.SIGKILL)
        self.open_gate()

    def start(self, command: list[str], run: Run) -> Process:
        process = Process(command, run, self.folder / f"run-{len(self._processes)}")
        self._processes.append(process)
        return process

    def open_gate(self) -> None:
        (self._stream / "gate").touch()

    def outcome(self) -> Outcome:
        logs = self._stream.glob("out/_spark_metadata/[0-9]*")
        entries = [json.loads(line) for log in logs for line in log.read_text().splitlines()[1:]]
        files = [self._stream / "out" / Path(entry["path"]).name for entry in entries]
        return {
            "stream's input": sorted(path.name for path in self._stream.glob("in/*")),
            "stream's output": sorted(row for file in files for row in _rows(file)),
        }


class Process:
    def __init__(self, command: list[str], run: Run, folder: Path) -> None:
        self.folder = folder
        options = _write_files(run, folder / "work")
        arguments = [*options, "main.py", str(folder), json.dumps(run.variant._asdict())]
        with open(folder / "stdout", "w") as stdout, open(folder / "stderr", "w") as stderr:
            self._child = subprocess.Popen(
                [*command, *arguments],
                cwd=folder / "work",
                env=submitted.environment(),
                stdin=subprocess.DEVNULL,
                stdout=stdout,
                stderr=stderr,
                start_new_session=True,
            )
        threading.Thread(target=self._mark_end, daemon=True).start()

    def reaches(self, mark: str) -> bool:
        """Waits for a file that the script makes. False if the run has ended instead."""
        path, ended = self.folder / mark, self.folder / "ended"
        until(f"{path} exists", lambda: path.exists() or ended.exists(), WAIT_S)
        return not ended.exists()

    def send(self, number: int) -> None:
        """To the whole group, as a terminal or a service manager does."""
        if self._child.returncode is None:
            with suppress(ProcessLookupError):
                os.killpg(self._child.pid, number)

    def kill(self) -> None:
        """Returns when the script can do no more."""
        script = self._pid("python")
        self.send(signal.SIGTERM)
        until("the killed script ends", lambda: _has_ended(script))

    def kill_jvm(self) -> None:
        script = self._pid("python")
        os.kill(self._pid("jvm"), signal.SIGKILL)
        until("the script ends with its JVM", lambda: _has_ended(script))

    def outcome(self) -> Outcome:
        """Waits for the end."""
        self.reaches("ended")
        outcome: Outcome = {"exit code": self._child.returncode}
        seen = self.folder / "seen"
        outcome["has begun"] = seen.exists()
        if seen.exists():
            outcome.update(json.loads(line) for line in seen.read_text().splitlines())
        for path in sorted(self.folder.glob("data/**/[!._]*")):
            if path.is_file():
                named = path.parent if path.name.startswith("part-") else path
                label = str(named.relative_to(self.folder))
                outcome[label] = sorted(outcome.get(label, []) + _rows(path))
        return outcome

    def warnings(self) -> list[str]:
        return [line for line in self._lines("stderr") if line.startswith("doyen: ")]

    def last_lines(self) -> list[str]:
        return [line[:300] for name in ("stdout", "stderr") for line in self._lines(name)[-5:]]

    def _lines(self, name: str) -> list[str]:
        return (self.folder / name).read_text(errors="replace").splitlines()

    def _pid(self, name: str) -> int:
        return int((self.folder / f"{name}.pid").read_text())

    def _mark_end(self) -> None:
        self._child.wait()
        (self.folder / "ended").touch()


def conf_options(settings: dict[str, str]) -> list[str]:
    return [word for key, value in settings.items() for word in ("--conf", f"{key}={value}")]


def _write_files(run: Run, folder: Path) -> list[str]:
    """Returns the options that name them. Equal content gives equal bytes, also in archives."""
    settings, configuration = run.variant.settings, f"{run.variant.word}_config.json"
    module = f"WORD = {run.content!r}\nKEPT = {{}}\n"
    texts = {
        "main.py": run.script(),
        "helper.py": module,
        "model.txt": run.content,
        configuration: run.variant.word,
        "my.conf": "".join(f"{key} {value}\n" for key, value in settings.get("file", {}).items()),
    }
    folder.mkdir(parents=True)
    for name, text in texts.items():
        (folder / name).write_text(text)
    with zipfile.ZipFile(folder / "lib.zip", "w") as archive:
        archive.writestr(zipfile.ZipInfo("zipped/__init__.py"), module)
    with zipfile.ZipFile(folder / "more.zip", "w") as archive:
        archive.writestr(zipfile.ZipInfo("inner.txt"), run.content)
    packed, entry = io.BytesIO(), tarfile.TarInfo("inner.txt")
    entry.size = len(run.content)
    with tarfile.open(fileobj=packed, mode="w") as tar:
        tar.addfile(entry, io.BytesIO(run.content.encode()))
    (folder / "more.tar.gz").write_bytes(gzip.compress(packed.getvalue(), mtime=0))
    options = ["--py-files", "helper.py,lib.zip", "--files", f"model.txt,{configuration}"]
    options += ["--archives", "more.zip#unpacked,more.tar.gz", "--properties-file", "my.conf"]
    return options + conf_options(settings.get("conf", {}))


def _rows(path: Path) -> list[str]:
    try:
        if path.suffix == ".gz":
            return gzip.decompress(path.read_bytes()).decode().splitlines()
        if path.suffix == ".zip":
            with zipfile.ZipFile(path) as archive:
                return [archive.read(name).decode() for name in archive.namelist()]
        if path.suffix == ".parquet":
            return list(pyarrow.parquet.ParquetFile(path).read()[0].to_pylist())
        return path.read_text().splitlines()
    except (OSError, EOFError, ValueError, zipfile.BadZipFile) as error:
        return [f"raises {type(error).__name__}"]


def _has_ended(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].startswith("Z")
    except (FileNotFoundError, ProcessLookupError):
        return True
