"""The SQLAlchemy dialect `doyen://`, for SQLAlchemy 1.4 and 2. `url` describes its URLs."""

from .dialect import DoyenDialect, DoyenHttpsDialect
from .types import ARRAY, INTERVAL, MAP, STRING, STRUCT, TINYINT

__all__ = [
    "ARRAY",
    "INTERVAL",
    "MAP",
    "STRING",
    "STRUCT",
    "TINYINT",
    "DoyenDialect",
    "DoyenHttpsDialect",
]
