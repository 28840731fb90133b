"""Queries use the context's catalog plug-ins. Plain Spark would make them for each session."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pyspark
from doors import Door, Doyen

# Its default namespace tells which instance it is.
COUNTED = """
import org.apache.spark.sql.util.CaseInsensitiveStringMap;

public class Counted implements org.apache.spark.sql.connector.catalog.CatalogPlugin {
    private static int instances;
    private String namespace;

    public void initialize(String name, CaseInsensitiveStringMap options) {
        namespace = options.getOrDefault("prefix", "n") + ++instances;
    }

    public String name() { return "counted"; }

    public String[] defaultNamespace() { return new String[] {namespace}; }
}
"""


def check_instances(doyen: Doyen) -> None:
    Path("Counted.java").write_text(COUNTED)
    jars = Path(pyspark.__file__).parent / "jars/*"
    subprocess.run(["javac", "-proc:none", "-cp", jars, "Counted.java"], check=True)
    subprocess.run(["jar", "cf", "counted.jar", "Counted.class"], check=True)
    doyen.query(f"add jar {Path('counted.jar').absolute()}")
    doyen.run(Door.JOB, ["set spark.sql.catalog.counted=Counted"])
    for door, setting, instance in [
        (Door.QUERY, "spark.sql.catalog.counted.prefix=own", "own1"),
        (Door.QUERY, "spark.sql.shuffle.partitions=3", "n2"),
        (Door.QUERY, "hivevar:n=3", "n2"),
        (Door.APPLICATION, "n=3", "n2"),
        (Door.QUERY, "spark.sql.catalog.counted.prefix=own", "own3"),
        (Door.QUERY, "fs.counted.user=ann", "n4"),
    ]:
        statements = [f"set {setting}", "set catalog counted", "select current_schema()"]
        found = doyen.run(door, statements)
        assert found == [[instance]], (door, setting, found)


def iceberg_settings(jar: str) -> dict[str, str]:
    """The tables of a catalog in memory show that a query has the context's connection."""
    in_memory = {".catalog-impl": "org.apache.iceberg.inmemory.InMemoryCatalog"}
    in_files = {".type": "hadoop", ".warehouse": str(Path("iceberg").absolute())}
    settings = {"spark.jars": jar}
    for name, plugin, options in [
        ("spark_catalog", "SparkSessionCatalog", {**in_memory, ".cache-enabled": "false"}),
        ("memory", "SparkCatalog", in_memory),
        ("files", "SparkCatalog", in_files),
    ]:
        for key, value in {"": f"org.apache.iceberg.spark.{plugin}", **options}.items():
            settings[f"spark.sql.catalog.{name}{key}"] = value
    return settings


def check_iceberg(doyen: Doyen) -> None:
    doyen.query("create namespace memory.db; create namespace files.db")
    doyen.query("create table memory.db.t using iceberg as select 1 n")
    assert doyen.run(Door.JOB, ["select * from memory.db.t"]) == [[1]]

    # The session catalog passes other formats on to the query's own session.
    doyen.query("create table of_spark using parquet as select 1 n")
    assert doyen.run(Door.JOB, ["select * from of_spark"]) == [[1]]
    doyen.query("insert into of_spark values (2)")
    assert doyen.query("select * from of_spark").row_count == 2
    catalog = "spark._jsparkSession.sessionState().catalogManager().catalog('spark_catalog')"
    default = "spark._jvm.org.apache.iceberg.catalog.TableIdentifier.parse('default.t').namespace()"
    # `CREATE NAMESPACE` would go to Spark's own catalog.
    doyen.job("Expression", f"{catalog}.icebergCatalog().createNamespace({default})")
    doyen.query("create table t using iceberg as select 1 n")
    assert doyen.query("select * from t").row_count == 1

    # A notebook has a plug-in of its own, as another program has.
    doyen.query("create table files.db.t using iceberg as select 1 n")
    read = ["select count(*) from files.db.t"]
    for door in (Door.JOB, Door.QUERY):
        assert doyen.run(door, read) == [[1]], door
    doyen.sql_cell("insert into files.db.t values (2)")
    for door in (Door.QUERY, Door.APPLICATION):
        assert doyen.run(door, read) == [[2]], door
