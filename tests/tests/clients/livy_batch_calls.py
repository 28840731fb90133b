"""Runs a batch with an unmodified client of Livy: `airflow|livy URL FILE ARG...`."""

import os
import sys
from unittest.mock import MagicMock


def with_airflow(url: str, file: str, args: list[str], name: str | None = "nightly") -> None:
    os.environ["AIRFLOW_HOME"] = os.getcwd()
    os.environ["AIRFLOW_CONN_LIVY_DEFAULT"] = url
    from airflow.providers.apache.livy.operators.livy import LivyOperator

    task = MagicMock()
    operator = LivyOperator(
        task_id="nightly",
        file=file,
        args=args,
        name=name,
        conf={"spark.sql.shuffle.partitions": 3},
        driver_memory="512m",
        polling_interval=1,
    )
    batch = operator.execute({"ti": task})
    print(f"batch {batch} succeeded as {task.xcom_push.call_args.kwargs['value']}")


def with_airflow_retry(url: str, file: str, args: list[str]) -> None:
    """Runs a task without a name again after a failure, as the scheduler does for `retries=1`."""
    try:
        with_airflow(url, file, args, name=None)
    except Exception as error:
        print("the first try failed:", error)
        with_airflow(url, file, args, name=None)


def with_livy(url: str, file: str, args: list[str]) -> None:
    from livy import LivyBatch
    from livy.client import LivyClient

    client = LivyClient(url)
    assert not client.legacy_server()
    batch = LivyBatch.create(url, file, args=args)
    print("state", batch.wait().value)
    print("\n".join(batch.log(0, -1)))
    assert batch.batch_id in [listed.batch_id for listed in client.list_batches()]
    batch.kill()
    assert client.get_batch(batch.batch_id) is None


if __name__ == "__main__":
    run = {"airflow": with_airflow, "airflow-retry": with_airflow_retry, "livy": with_livy}
    run[sys.argv[1]](sys.argv[2], sys.argv[3], sys.argv[4:])
