"""Generates whole runs: scripts of the blocks in ``run_blocks``, with their files and settings."""

from __future__ import annotations

from enum import Enum
from pathlib import Path
from random import Random
from typing import Iterator, NamedTuple

from shrinking import without_parts

BLOCKS = Path(__file__).with_name("run_blocks.py").read_text()
WAYS = ["conf", "file", "property", "SparkConf", "map", "builder", "laterBuilder", "set", "SQL"]
WAYS += ["SQLContext", "afterStop"]
# One for each way. All take a number.
SQL_KEYS = [
    "spark.sql.autoBroadcastJoinThreshold",
    "spark.sql.broadcastTimeout",
    "spark.sql.debug.maxToStringFields",
    "spark.sql.execution.arrow.maxRecordsPerBatch",
    "spark.sql.files.maxRecordsPerFile",
    "spark.sql.inMemoryColumnarStorage.batchSize",
    "spark.sql.orc.columnarReaderBatchSize",
    "spark.sql.parquet.columnarReaderBatchSize",
    "spark.sql.pivotMaxValues",
    "spark.sql.repl.eagerEval.maxNumRows",
    "spark.sql.repl.eagerEval.truncate",
]
CONTESTED = "spark.shop.contested"
OVERWRITE_MODE = "spark.sql.sources.partitionOverwriteMode"
AUTO_MERGE = "spark.databricks.delta.schema.autoMerge.enabled"
KEYS = [*(f"spark.shop.{way}" for way in WAYS), *SQL_KEYS, CONTESTED, OVERWRITE_MODE, AUTO_MERGE]
WIDE_KEYS = ["spark.default.parallelism", "spark.hadoop.shop.region", "spark.executorEnv.SHOP"]
SESSIONS = ["first", "new", "nested", "active", "constructed", "SQLContext", "thread", "batch"]
WAITS = ["awaitTermination", "timeout", "awaitAnyTermination", "anyTimeout", "isActive", "active"]
LEAVING = ["leave_open", "leave_work"]
ENDINGS = ["", "sys.exit()", "sys.exit(7)", "sys.exit('failed')", "raise ValueError"]


class Variant(NamedTuple):
    """What a script gets as its argument."""

    word: str
    opening: str
    settings: dict[str, dict[str, str]]
    """By the way in which they are set."""
    keys: list[str] = KEYS


class Run(NamedTuple):
    variant: Variant
    content: str
    """Of its files and modules, whose names are the same in all runs."""
    blocks: list[str]
    """Each is a function's name and its arguments, separated by spaces."""
    ending: str
    """The script's last statement."""

    def script(self) -> str:
        calls = [f"block{(number, *call.split())}" for number, call in enumerate(self.blocks)]
        return "\n".join([BLOCKS, "begin()", *calls, self.ending, ""])


class Kind(Enum):
    UNDISTURBED = "undisturbed"
    KILLED = "killed in its wait"
    RIVALS = "on one checkpoint"
    CRASHED = "kill -9 of the JVM"


class Step(NamedTuple):
    kind: Kind
    runs: list[Run]
    """They run at once."""

    def __str__(self) -> str:
        return f"{' and '.join(run.variant.word for run in self.runs)}, {self.kind.value}"


def generate(seed: int, *, has_delta: bool, is_short: bool) -> list[Step]:
    """Every seed has every block. Steps share runs, since each other run costs a spark-submit."""
    random = Random(seed)
    blocks = _blocks(random, has_delta)
    openings = random.sample(["SparkContext", "getOrCreate"], 2)
    endings = random.sample(ENDINGS, len(ENDINGS))
    first = Run(_variant(random, "de", "builder", WAYS), "one", blocks, endings[0])
    first.variant.settings["builder"][OVERWRITE_MODE] = "dynamic"
    ways = random.sample(WAYS, len(WAYS))
    second = first._replace(variant=_variant(random, "fr", openings[0], ways[::2]))
    edited = Run(_variant(random, "it", openings[1], ways[1::2]), "two", blocks, endings[1])
    edited.variant.settings[ways[1]][OVERWRITE_MODE] = "dynamic"
    edited.variant.settings["conf"].update({key: str(random.randint(3, 9)) for key in WIDE_KEYS})

    def stream(word: str, waits: list[str], *before: str) -> Run:
        variant = _variant(random, word, "builder", ["conf"])
        # Outside `block`, so that an exception ends the script.
        return Run(variant, "one", ["open_session", *before], f"load_and_delete(*{waits})")

    waits = [*random.sample(WAITS, len(WAITS)), "processAllAvailable", "collect"]
    steps = [
        Step(Kind.UNDISTURBED, [first, edited]),
        Step(Kind.KILLED, [stream("es", waits)]),
        Step(Kind.RIVALS, [stream("nl", waits[:-1]), stream("pl", waits[:1])]),
    ]
    if not is_short:
        for ending in endings[2:]:
            without_spark = Run(Variant("pt", "builder", {}), "one", LEAVING, ending)
            steps.append(Step(Kind.UNDISTURBED, [without_spark]))
    random.shuffle(steps)
    crashed = stream("sv", [random.choice(WAITS)], "shipped_files", "context_settings", *LEAVING)
    alone = [Step(Kind.UNDISTURBED, [run]) for run in (first, second, edited)]
    if is_short:
        return [alone[0], *steps, Step(Kind.CRASHED, [crashed])]
    return [*alone[:2], *steps, Step(Kind.CRASHED, [crashed]), alone[2]]


def smaller(steps: list[Step]) -> Iterator[list[Step]]:
    """Fewer steps come first, since they need no further spark-submit."""
    yield from without_parts(steps)
    used = {block for step in steps for run in step.runs for block in run.blocks}
    for fewer in without_parts(sorted(used - {"open_session"})):
        kept = {"open_session", *fewer}
        yield [step._replace(runs=[_only(kept, run) for run in step.runs]) for step in steps]


def _only(kept: set[str], run: Run) -> Run:
    return run._replace(blocks=[block for block in run.blocks if block in kept])


def _blocks(random: Random, has_delta: bool) -> list[str]:
    twice = ["context_settings", "session_state", "shipped_files", "modules_and_globals"]
    before = [*twice, "reset_settings", "wide_settings", "added_files", "leave_work"]
    before += ["relative_paths", "relative_output"] + ["merge_into_delta"] * has_delta
    before += [f"session_settings {kind}" for kind in SESSIONS]
    before += [f"overwrite_day {kind}" for kind in ("new", random.choice(SESSIONS))]
    after = [*twice, "session_settings first", "session_settings new", "overwrite_day first"]
    random.shuffle(before)
    random.shuffle(after)
    return ["open_session", *before, "stop_and_open", *after]


def _variant(random: Random, word: str, opening: str, ways: list[str]) -> Variant:
    """All keys are read, so those that it leaves out show what other runs have set."""
    settings = {
        way: {f"spark.shop.{way}": word, key: str(random.randint(500, 999))}
        for way, key in zip(ways, random.sample(SQL_KEYS, len(ways)))
    }
    for way in random.sample(ways, len(ways) // 2):
        settings[way][CONTESTED] = f"{word}-{way}"
    settings.setdefault("conf", {})[AUTO_MERGE] = "true"
    return Variant(word, opening, settings)
