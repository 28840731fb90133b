"""The suite. `spark.py` says which of its tests do not apply."""

from sqlalchemy.testing.suite import *  # noqa: F403
