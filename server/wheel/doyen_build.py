"""The build backend of Doyen's wheel: maturin's, which then adds the JVM part.

The program that maturin has built compiles that part, for the PySpark of the extra ``spark``. It is
installed as ``PREFIX/share/doyen/jvm``, where ``PREFIX/bin/doyen`` looks for it.

maturin takes further arguments from ``MATURIN_PEP517_ARGS``, such as ``--profile release``. The
setting ``notices`` names a file with the licences of the program's crates, for a wheel that is
passed on. ``other-spark`` names the folder of a second Spark to compile the JVM part for.
"""

from __future__ import annotations

import importlib.util
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import maturin
from maturin import build_sdist, get_requires_for_build_sdist, prepare_metadata_for_build_wheel

if sys.version_info >= (3, 11):
    import tomllib
else:
    import tomli as tomllib

__all__ = [
    "build_sdist",
    "build_wheel",
    "get_requires_for_build_sdist",
    "get_requires_for_build_wheel",
    "prepare_metadata_for_build_wheel",
]


def get_requires_for_build_wheel(config_settings: Mapping[str, Any] | None = None) -> list[str]:
    require_host()
    return [*maturin.get_requires_for_build_wheel(config_settings), *pyspark_requirements()]


def build_wheel(
    wheel_directory: str,
    config_settings: Mapping[str, Any] | None = None,
    metadata_directory: str | None = None,
) -> str:
    require_host()
    other = (config_settings or {}).get("other-spark")
    sparks = [spark_home(), *([Path(other)] if other else [])]
    with tempfile.TemporaryDirectory() as folder:
        scratch = Path(folder)
        name: str = maturin.build_wheel(folder, config_settings, metadata_directory)
        run(sys.executable, "-m", "wheel", "unpack", "--dest", scratch / "tree", scratch / name)
        (tree,) = (scratch / "tree").iterdir()
        data = tree / f"{tree.name}.data"
        add_jvm_part(data / "scripts/doyen", sparks, data / "data/share/doyen/jvm")
        notices = (config_settings or {}).get("notices")
        if notices:
            shutil.copyfile(notices, tree / f"{tree.name}.dist-info/THIRD-PARTY-NOTICES")
        packed = scratch / "packed"
        packed.mkdir()
        run(sys.executable, "-m", "wheel", "pack", "--dest-dir", packed, tree)
        (wheel,) = packed.iterdir()
        shutil.copyfile(wheel, Path(wheel_directory, wheel.name))
        return wheel.name


def require_host() -> None:
    """Fails before the long build, not after it."""
    if sys.platform != "linux":
        sys.exit("Doyen runs on Linux only. Its Python client is in server/clients/python.")
    home = os.environ.get("JAVA_HOME")
    if not shutil.which("java", path=os.path.join(home, "bin") if home else None):
        place = f"JAVA_HOME is {home}" if home else "no `java` is in PATH"
        sys.exit(
            f"Building Doyen's wheel needs Java ({place}). Install Java 17, e.g. "
            "`apt-get install openjdk-17-jre-headless`, or set JAVA_HOME."
        )


def pyspark_requirements() -> list[str]:
    """The extra's lines for PySpark, without its own extras. Their markers select one."""
    project = tomllib.loads(Path("pyproject.toml").read_text(encoding="utf-8"))["project"]
    extra: list[str] = project["optional-dependencies"]["spark"]
    return [line.replace("[connect]", "") for line in extra if line.startswith("pyspark")]


def spark_home() -> Path:
    """The folder of the extra's PySpark. Without build isolation, it may be missing or another."""
    pins = [line.partition(";")[0] for line in pyspark_requirements()]
    jars = [f"jars/spark-core_*-{pin.partition('==')[2]}.jar" for pin in pins]
    found = importlib.util.find_spec("pyspark")
    home = Path(found.origin).parent if found and found.origin else None
    if home is None or not any(any(home.glob(jar)) for jar in jars):
        sys.exit(f"Building Doyen's wheel needs {' or '.join(pins)} in {sys.executable}.")
    return home


def add_jvm_part(doyen: Path, sparks: list[Path], folder: Path) -> None:
    # A host may have a Spark for another Scala, and no network.
    run(doyen, "jvm", "install", "--dir", folder, "--libraries-only")
    # An archive fits only this host's files of Spark and Java.
    no_archive = "--set=spark.context-settings.doyen.class-data-sharing=off"
    for home in sparks:
        run(doyen, "jvm", "install", "--dir", folder, "--connect", "--spark-home", home, no_archive)
    for file in folder.iterdir():
        if file.suffix != ".jar":
            file.unlink()


def run(*command: str | Path) -> None:
    """Exits without a traceback if it fails: the command has printed the reason."""
    code = subprocess.run(command, check=False).returncode
    if code != 0:
        sys.exit(f"`{' '.join(map(str, command))}` ended with {code}")
