"""Compares generated runs in a shared context with the same runs under ``spark-submit``.

Under ``spark-submit`` a run does not depend on earlier runs or on those beside it, and a stream
that resumes from its checkpoint gives what an undisturbed one gives. So the oracle runs each alone.

A shared context differs on purpose in three ways. No block looks at global views or named objects,
or opens another run's file by name, and a warning excuses a setting that holds for the context.
"""

from __future__ import annotations

import hashlib
import json
import os
import sys
import tempfile
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Iterator

import pyspark
import run_process
import submitted
from doors import WAIT_S
from doyen_client import Client
from run_generator import WIDE_KEYS, Kind, Run, Step, smaller
from run_process import BATCHES, Outcome, Process, Stage, conf_options
from shrinking import shrink

ABSENT = "(absent)"


class Oracle:
    def __init__(self, settings: dict[str, str]) -> None:
        self._command = [submitted.script("spark-submit"), *conf_options(settings)]
        self._cache = Path(os.environ.get("DOYEN_TEST_PLAIN_CACHE", "plain-cache"))
        self._cache.mkdir(parents=True, exist_ok=True)
        # A standalone master has another port each time.
        stable = {**settings, "spark.master": settings["spark.master"].partition(":")[0]}
        harness = Path(run_process.__file__).read_text()
        self._inputs = [stable, pyspark.__version__, sys.version_info[:2], harness]

    def outcome(self, kind: Kind, run: Run) -> Outcome:
        inputs = json.dumps([self._inputs, kind is Kind.KILLED, run, run.script()])
        cached = self._cache / f"{hashlib.sha256(inputs.encode()).hexdigest()}.json"
        if not cached.exists():
            partial = cached.with_suffix(f".{os.getpid()}")
            partial.write_text(json.dumps(self._submit(kind, run), indent=1))
            partial.replace(cached)
        return dict(json.loads(cached.read_text()))

    def _submit(self, kind: Kind, run: Run) -> Outcome:
        step = Step(Kind.KILLED if kind is Kind.KILLED else Kind.UNDISTURBED, [run])
        [(process, outcome)] = perform(self._command, step, "plain")
        # What fails on both sides would show nothing.
        errors = {label: seen for label, seen in outcome.items() if "raises " in str(seen)}
        is_complete = sum(label.endswith(": end") for label in outcome) == len(run.blocks)
        if kind is not Kind.UNDISTURBED:
            is_complete &= outcome["exit code"] == ("killed" if kind is Kind.KILLED else 0)
        assert is_complete and not errors, (process.folder, errors, process.last_lines())
        return outcome


class Comparison:
    def __init__(self, program: str, url: str, settings: dict[str, str]) -> None:
        self._context = f"runs-{os.getpid()}"
        self._command = ["env", f"DOYEN_URL={url}", program, "run", "--context", self._context]
        self._client = Client(url, retry_for=WAIT_S)
        self._settings = {**settings, "doyen.restart.policy": "on-failure"}
        self._oracle = Oracle(settings)

    def check(self, title: str, steps: list[Step]) -> None:
        print(f"{title}:", flush=True)
        if not self._differs(steps):
            return
        few = shrink(steps, smaller, self._differs)
        lines = [f"{title} differs from spark-submit, as printed on standard output"]
        if few != steps:
            lines += [f"shrunk: {step}: {run}" for step in few for run in step.runs]
        raise AssertionError("\n".join(lines))

    def _differs(self, steps: list[Step]) -> bool:
        """Prints every difference. A new context keeps earlier tries from causing any."""
        print(f"{len(steps)} steps in a new context", flush=True)
        with ThreadPoolExecutor(1) as pool:
            expected = [pool.submit(self._expect, step) for step in steps]
            try:
                self._client.create_context(self._context, self._settings)
                try:
                    return sum(map(self._compare, steps, expected)) > 0
                finally:
                    self._client.delete_context(self._context, force=True)
            finally:
                for future in expected:
                    future.cancel()

    def _expect(self, step: Step) -> list[Outcome]:
        runs = [] if step.kind is Kind.RIVALS else step.runs
        return [self._oracle.outcome(step.kind, run) for run in runs]

    def _compare(self, step: Step, expected: Future[list[Outcome]]) -> int:
        """Returns the number of differences."""
        results = perform(self._command, step, "doyen")
        right = expected.result()
        if step.kind is Kind.RIVALS:
            right = [_of_rival(run, found) for run, (_, found) in zip(step.runs, results)]
        count = 0
        for (process, found), wanted in zip(results, right):
            lines = list(differences(found, wanted, process.warnings()))
            count += len(lines)
            total = len({*found, *wanted})
            print(f"{step}: {len(lines)} of {total} observations differ in {process.folder}")
            if found["exit code"] != wanted["exit code"] or not found["has begun"]:
                lines += [f"| {line}" for line in process.last_lines()]
            print("".join(f"    {line}\n" for line in lines), end="", flush=True)
        return count


def perform(command: list[str], step: Step, side: str) -> list[tuple[Process, Outcome]]:
    with Stage(Path(tempfile.mkdtemp(prefix=f"{side}-", dir=Path.cwd()))) as stage:
        first = stage.start(command, step.runs[0])
        is_held = step.kind is not Kind.UNDISTURBED and all(map(first.reaches, ["held", "waiting"]))
        processes = [first, *(stage.start(command, run) for run in step.runs[1:])]
        if is_held and step.kind is Kind.KILLED:
            first.kill()
            outcome = {**first.outcome(), **stage.outcome()}
            # Each command has its own code for it.
            return [(first, {**outcome, "exit code": outcome["exit code"] and "killed"})]
        if is_held and step.kind is Kind.CRASHED:
            first.kill_jvm()
        if step.kind is Kind.RIVALS:
            processes[1].reaches("waiting")
        stage.open_gate()
        outcomes = [process.outcome() for process in processes]
        return [(process, {**own, **stage.outcome()}) for process, own in zip(processes, outcomes)]


def _of_rival(run: Run, found: Outcome) -> Outcome:
    """Under spark-submit it is a race, so either run may fail. The other must load every row."""
    returned = [label for label in found if label.startswith("data/batches after")]
    return {
        **found,
        **{label: [str(BATCHES)] for label in returned},
        "has begun": True,
        "exit code": found["exit code"] or (0 if returned else "not 0"),
        "stream's input": [],
        "stream's output": [f"{number} {run.content}" for number in range(BATCHES)],
    }


def differences(found: Outcome, expected: Outcome, warnings: list[str]) -> Iterator[str]:
    if not found["has begun"]:
        yield "the script has not begun"
        return
    excused = tuple(key for key in WIDE_KEYS if any(key in warning for warning in warnings))
    for label in {**expected, **found}:
        ours, theirs = found.get(label, ABSENT), expected.get(label, ABSENT)
        if ours == theirs or label.endswith(excused):
            continue
        if isinstance(ours, dict) and isinstance(theirs, dict):
            keys = [k for k in {**theirs, **ours} if ours.get(k, ABSENT) != theirs.get(k, ABSENT)]
            ours, theirs = ({key: side.get(key, ABSENT) for key in keys} for side in (ours, theirs))
        yield f"{label}: Doyen gives {ours}, Spark {theirs}"
