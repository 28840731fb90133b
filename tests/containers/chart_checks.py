"""The chart, and Spark's pods, each in a namespace of the pod security level `restricted`."""

from __future__ import annotations

import json
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from doyen_client import Client, RequestError
from support import STEP_SECONDS, output, run, step, until
from work import (
    SLOW_SERVER,
    SLOW_SPARK,
    client,
    python_job,
    steady_client,
    steady_server,
    wait_for_servers,
)

NAMESPACE = f"doyen-test-{uuid.uuid4().hex[:8]}"
DRIVERS = f"{NAMESPACE}-drivers"
KUBECTL = f"kubectl -n {NAMESPACE}"
HELM = f"helm -n {NAMESPACE} upgrade --install doyen docs/deploy/helm/doyen --reuse-values"
NODE_PORT = 30090
SLOW_NODE = (
    "resources.requests.cpu=200m,resources.requests.memory=256Mi,terminationGracePeriodSeconds=120,"
    "probes.startup.timeoutSeconds=10,probes.readiness.timeoutSeconds=10,"
    "probes.startup.failureThreshold=300,probes.liveness.timeoutSeconds=30"
)
EXTRA_CONFIG = [
    *SLOW_SERVER,
    # The steady client's context has no Spark, and must suffer the faults of a server's pod.
    'doyen.locks.roles.operators.max."spark.submit.deployMode" = unlimited',
    "doyen.access.roles.operators = []",
    "spark.context-settings.spark.kubernetes {",
    "driver { request.cores = 200m, connectionTimeout = 120000, requestTimeout = 120000 }",
    "submission { connectionTimeout = 120000, requestTimeout = 120000 }",
    "executor.request.cores = 200m",
    "}",
]


@dataclass
class Site:
    #: An address of a node.
    node: str
    image: str
    spark_image: str
    #: Of an empty database.
    postgres_url: str
    #: The program on this host.
    doyen: Path


@contextmanager
def installed(site: Site, work: Path, servers: int, role: str) -> Iterator[Client]:
    create = ("token", "create", "admin", "--permissions", "*", "--file", work / "tokens")
    token = output("", site.doyen, *create, "--roles", role)
    repository, tag = site.image.rsplit(":", 1)
    run(f"kubectl create namespace {NAMESPACE}")
    try:
        run(f"kubectl label namespace {NAMESPACE} pod-security.kubernetes.io/enforce=restricted")
        run(f"{KUBECTL} create secret generic doyen-tokens --from-file", work / "tokens")
        roll_out(
            f"image.repository={repository},image.tag={tag},postgres.url={site.postgres_url},"
            f"auth.tokenSecret.name=doyen-tokens,service.type=NodePort,{SLOW_NODE},"
            f"drivers.namespace={DRIVERS},drivers.image={site.spark_image},"
            f"networkPolicy.enabled=true,replicaCount={servers}"
        )
        ports = {"spec": {"ports": [{"port": 8090, "nodePort": NODE_PORT}]}}
        run(f"{KUBECTL} patch service doyen -p", json.dumps(ports))
        yield client(f"http://{site.node}:{NODE_PORT}", token)
    finally:
        try:
            dump = f"kubectl cluster-info dump --namespaces {NAMESPACE},{DRIVERS}"
            run(dump, "--output-directory", work / "dump")
        finally:
            delete = f"kubectl delete namespace --ignore-not-found --timeout {STEP_SECONDS}s"
            run(delete, NAMESPACE, DRIVERS)


def roll_out(values: str) -> None:
    with step("roll out"):
        run(HELM, "--set", values, "--set-literal", "extraConfig=" + "\n".join(EXTRA_CONFIG))
        run(f"{KUBECTL} rollout status statefulset/doyen --timeout {STEP_SECONDS}s")


def live_pods(label: str) -> dict[str, Any]:
    pods = json.loads(output(f"kubectl -n {DRIVERS} get pods -o json -l {label}"))["items"]
    ended = ("Succeeded", "Failed")
    return {it["metadata"]["name"]: it for it in pods if it["status"]["phase"] not in ended}


def chart(site: Site, work: Path) -> None:
    with installed(site, work, 3, "operators") as doyen:

        def servers() -> set[str]:
            return {
                it["incarnation"] for it in doyen.cluster()["members"] if it["role"] == "server"
            }

        wait_for_servers(doyen, 3)
        with steady_client(doyen, work):
            before = servers()
            roll_out("hostNames={jobs.example.org}")
            wait_for_servers(doyen, 3)
            assert not before & servers(), "the update left a server running"
            pod = steady_server(doyen).split(".")[0]
            before = servers()
            kill = "(sleep 5; pkill -KILL -f '^doyen server') >/dev/null 2>&1 &"
            run(f"{KUBECTL} exec {pod} -- sh -c", kill)
            until("the killed server is removed", lambda: before - servers())
            wait_for_servers(doyen, 3)


def assert_client_mode_is_refused(doyen: Client) -> None:
    try:
        doyen.create_context("beside", {"spark.submit.deployMode": "client"})
    except RequestError as error:
        assert error.code == "setting-locked", error
    else:
        raise AssertionError("a context runs in a server's pod")


def spark(site: Site, work: Path) -> None:
    settings = {
        **SLOW_SPARK,
        "doyen.restart.policy": "on-failure",
        "spark.executor.instances": "1",
        "spark.executor.extraJavaOptions": "-XX:TieredStopAtLevel=1",
    }
    with installed(site, work, 1, "authors") as doyen:
        assert_client_mode_is_refused(doyen)
        with step("a context in cluster mode"):
            doyen.create_context("pods", settings)
        executor = python_job(doyen, "pods", work)
        [(name, pod)] = live_pods("spark-role=executor").items()
        assert pod["spec"]["hostname"] == executor, executor
        with step("a query"):
            rows = doyen.sql("select sum(id) from range(101)", context="pods", timeout=STEP_SECONDS)
        assert [list(row) for row in rows] == [[5050]]

        old = set(live_pods("spark-role"))

        def runs_again() -> bool:
            pods = set(live_pods("spark-role"))
            assert name not in pods or pods <= old, f"the old executor runs beside {pods - old}"
            context = doyen.context("pods")
            assert context.end_time is None and context.raw["attempt"] <= 2, context
            return context.state == "RUNNING" and context.raw["attempt"] == 2

        run(f"kubectl -n {DRIVERS} delete pods -l spark-role=driver --wait=false")
        until("the context restarts", runs_again)
        assert python_job(doyen, "pods", work) != executor
        doyen.delete_context("pods")
        until("no pod of Spark runs", lambda: not live_pods("spark-role"))
