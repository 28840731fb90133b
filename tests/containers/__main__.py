"""Runs the image, the Compose site and the chart in an emulated guest, or where you say.

The parts guest, image, docker, compose, chart and spark-pods of `cargo xtask ci --full` run these
checks in a guest under qemu, inside a network namespace with only loopback. `cargo xtask ci --help`
lists what they need. Each builds what it lacks of guest and image. The cache is
target/services/guest, with the logs of each part's last run in its folder `runs`.

The same checks run with the public images on an engine or a cluster that you name:

    export PYTHONPATH=server/clients/python
    python3 tests/containers compose --docker-host unix:///var/run/docker.sock   # or image, docker
    python3 tests/containers chart --cluster cluster.json                        # or spark-pods

They use port 8090 or the NodePort 30090, and remove what they have created, except for the image
doyen:test and the tables in PostgreSQL. This is a cluster.json:

    {"kubeconfig": "kubeconfig", "node": "192.0.2.1", "image": "YOUR-REGISTRY/doyen:test",
     "doyen": "target/debug/doyen", "spark_image": "spark:3.5.6-scala2.12-java17-python3-ubuntu",
     "postgres_url": "postgres://doyen@db/empty"}

`node` is an address of a node, and `doyen` the program on your host. Each run needs an empty
database that asks for no password. --cluster is tested only against the guest, and --docker-host
not at all.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import sys
from pathlib import Path

import chart_checks
import control_plane
import docker_checks
import downloads
import emulator
import images
from support import CACHE, run

#: A health check starts a process, which is costly under emulation.
SLOW_HEALTH = {"interval": "60s", "timeout": "60s", "start_period": "20m", "start_interval": "30s"}
IN_CLUSTER = {"chart": chart_checks.chart, "spark-pods": chart_checks.spark}


def use_tools(work: Path, docker_host: str) -> None:
    """Nothing of the user's own configuration selects an engine or a cluster."""
    tools = downloads.tools()
    (work / "config.json").write_text(json.dumps({"cliPluginsExtraDirs": [str(tools)]}))
    for name in list(os.environ):
        if name.startswith(("DOCKER_", "BUILDX_", "COMPOSE_", "HELM_", "DOYEN_")):
            del os.environ[name]
    os.environ.update(
        PATH=f"{tools}:{os.environ['PATH']}",
        DOCKER_CONFIG=str(work),
        DOCKER_HOST=docker_host,
        KUBECONFIG=str(work / "kubeconfig"),
    )


def in_guest(check: str, package: Path, work: Path) -> None:
    image = images.disk_with_image(package, work)
    disk = emulator.overlay(image, work)
    if check == "docker":
        with emulator.guest(disk, work):
            docker_checks.single_container(work)
    elif check == "compose":
        server = f"{docker_checks.SERVER} --set doyen.zookeeper.session-timeout=40s"
        build = {
            "args": ["BASE_IMAGE=stand-in/debian"],
            "additional_contexts": [f"build={image.parent}/build"],
        }
        with emulator.guest(disk, work):
            images.build_stand_in("zookeeper")
            changes: dict[str, dict[str, object]] = {
                "haproxy": {"image": "stand-in/debian", "user": "99", "healthcheck": SLOW_HEALTH},
                "zookeeper": {"image": "stand-in/zookeeper", "healthcheck": SLOW_HEALTH},
                "doyen": {"healthcheck": SLOW_HEALTH, "command": server},
                "doyen1": {"build": build},
            }
            docker_checks.compose(work, changes)
    elif check in IN_CLUSTER:
        with control_plane.postgres(work) as url, control_plane.cluster(disk, work):
            if check == "spark-pods":
                images.build_stand_in("spark")
            doyen = package / "package/bin/doyen"
            site = chart_checks.Site("127.0.0.1", images.IMAGE, "stand-in/spark", url, doyen)
            IN_CLUSTER[check](site, work)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("check", choices=["guest", "image", "docker", "compose", *IN_CLUSTER])
    where = parser.add_mutually_exclusive_group()
    where.add_argument("--package", type=Path, help="for the guest: holds the unpacked `package`")
    where.add_argument("--docker-host", help="a local engine, as unix:///var/run/docker.sock")
    where.add_argument(
        "--cluster",
        type=Path,
        help="a JSON file with kubeconfig, node, image, spark_image, postgres_url and doyen",
    )
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    is_emulated = not (options.docker_host or options.cluster)
    if is_emulated and not options.package and options.check != "guest":
        parser.error("name one of --package, --docker-host and --cluster")
    if not is_emulated and bool(options.cluster) != (options.check in IN_CLUSTER):
        parser.error("chart and spark-pods take --cluster, and the others --docker-host")
    if is_emulated and not options.isolated:
        for fetch in (downloads.tools, downloads.system, downloads.wheels, downloads.base_image):
            fetch()
        # The PID namespace ends all that a killed run would leave.
        unshare = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]
        os.execvp("unshare", [*unshare, sys.executable, "-B", *sys.argv, "--isolated"])
    work = CACHE / "runs" / (options.check if is_emulated else f"named-{options.check}")
    shutil.rmtree(work, ignore_errors=True)
    work.mkdir(parents=True)
    print(f"logs: {work}", flush=True)
    use_tools(work, options.docker_host or emulator.DOCKER_HOST)
    if is_emulated:
        run("ip link set lo up")
        if options.check == "guest":
            images.disk_with_pyspark(work)
        else:
            in_guest(options.check, options.package.resolve(), work)
        return
    if options.cluster:
        named = json.loads(options.cluster.read_text())
        os.environ["KUBECONFIG"] = str(Path(named.pop("kubeconfig")).resolve())
        IN_CLUSTER[options.check](chart_checks.Site(**named), work)
        return
    images.build()
    if options.check == "docker":
        docker_checks.single_container(work)
    elif options.check == "compose":
        docker_checks.compose(work, {})


main()
