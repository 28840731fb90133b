"""Makes a failing input smaller."""

from __future__ import annotations

import os
import time
from typing import Callable, Iterable, Iterator, TypeVar

T = TypeVar("T")
BUDGET_S = 240


def shrink(failing: T, smaller: Callable[[T], Iterable[T]], fails: Callable[[T], object]) -> T:
    if os.environ.get("DOYEN_TEST_SHRINK") == "0":
        return failing
    deadline = time.monotonic() + BUDGET_S
    while True:
        for candidate in smaller(failing):
            if time.monotonic() < deadline and fails(candidate):
                failing = candidate
                break
        else:
            return failing


def without_parts(items: list[T]) -> Iterator[list[T]]:
    """Without one of its halves, then quarters, and so on."""
    size = len(items) // 2
    while size > 0:
        for start in range(0, len(items), size):
            yield items[:start] + items[start + size :]
        size //= 2
