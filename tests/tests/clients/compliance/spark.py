"""What Spark 3.5 supports with Parquet tables, where it differs from the suite's defaults."""

from __future__ import annotations

from sqlalchemy.testing import exclusions, requirements

SUPPORTED = """
    boolean_col_expressions comment_reflection comment_reflection_full_unicode ctes
    date_historic datetime_historic datetime_interval datetime_literals datetime_timezone
    datetime_timezone_historic except_ fetch_first fetch_no_order_by fetch_expression
    float_or_double_precision_behaves_generically infinity_floats intersect
    mod_operator_as_percent_sign nullsordering nvarchar_types order_by_label_with_expression
    precision_numerics_enotation_small precision_numerics_many_significant_digits
    precision_numerics_retains_significant_digits reflect_table_options regexp_match regexp_replace
    schema_create_delete schemas supports_bitwise_and supports_bitwise_not supports_bitwise_or
    supports_bitwise_xor table_ddl_if_exists table_value_constructor timestamp_microseconds tuple_in
    view_column_reflection view_reflection views window_functions
"""

# Each reason, with the requirements that it rules out.
UNSUPPORTED = {
    "Spark has no keys or constraints": """
        duplicate_key_raises_integrity_error foreign_key_constraint_reflection
        foreign_keys implicitly_named_constraints named_constraints on_update_cascade
        primary_key_constraint_reflection recursive_fk_cascade self_referential_foreign_keys
        unique_constraint_reflection
    """,
    "Spark has no transactions, and these tests compare with one": "autocommit",
    "Spark has no indexes": "index_reflection indexes_with_ascdesc reflect_indexes_with_ascdesc",
    "Spark does not number rows": """
        autoincrement_insert autoincrement_without_sequence implements_get_lastrowid
    """,
    "Spark has no temporary tables": "temp_table_reflection temporary_tables",
    "a Parquet table has no UPDATE": "update_where_target_in_subquery",
    "the name of a table has only letters, digits and underscores": "symbol_names_w_double_quote",
}


class Requirements(requirements.SuiteRequirements):
    pass


def state(names: str, *, is_met: bool, reason: str) -> None:
    for name in names.split():
        assert hasattr(Requirements, name), name
        # The suite adds a test's other conditions to the object, so each use needs a new one.
        rule = property(lambda _: exclusions.skip_if(lambda: not is_met, reason))
        setattr(Requirements, name, rule)


state(SUPPORTED, is_met=True, reason="supported")
for why, excluded in UNSUPPORTED.items():
    state(excluded, is_met=False, reason=why)
