"""Data files: what clients have uploaded to ``/data``."""

from __future__ import annotations

import os
import subprocess


def get_data_file(name: str) -> str:
    """Returns the path of a read-only local copy of the data file. Works in ``validate`` too.

    Raises ``OSError`` if there is no such file, or it cannot be fetched.
    """
    program = os.environ.get("DOYEN_PROGRAM")
    if program is None:
        raise OSError("data files can be read only by a job, on the host of its driver")
    command = [program, "data-file", "-"]
    # An application's own variables may be secrets.
    own = {key: value for key, value in os.environ.items() if key.startswith(("DOYEN_", "LD_"))}
    done = subprocess.run(command, input=name.encode(), env=own, capture_output=True, check=False)
    if done.returncode != 0:
        raise OSError(done.stderr.decode("utf-8", "replace").strip())
    return os.fsdecode(done.stdout.rstrip(b"\n"))
