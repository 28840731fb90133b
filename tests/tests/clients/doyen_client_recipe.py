"""Runs the book's recipe for SQLAlchemy, at the servers of `DOYEN_URL`."""

import contextlib
import io
import re
from pathlib import Path

PAGE = Path(__file__).resolve().parents[3] / "docs/src/tools.md"

section = PAGE.read_text(encoding="utf-8").split("## SQLAlchemy")[1]
recipe = re.findall(r"(?s)```python\n(.*?)```", section)[0]
with contextlib.redirect_stdout(io.StringIO()) as printed:
    exec(recipe.replace("doyen://localhost:8090", "doyen://"), {})
assert printed.getvalue().split() == ["shop", "amount", "0", "north", "12"], printed.getvalue()
