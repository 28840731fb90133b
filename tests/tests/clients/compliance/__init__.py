"""SQLAlchemy's own tests of a dialect. `doyen_client_compliance.py` runs them."""
