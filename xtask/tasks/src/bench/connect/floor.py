"""A job that gives the context's Spark Connect service a second port, without gateway or token."""

from __future__ import annotations

from typing import Any


class Job:
    def validate(self, context: Any, runtime: Any, config: Any) -> Any:
        return config

    def run_job(self, context: Any, runtime: Any, data: Any) -> int:
        jvm = context.sparkContext._jvm
        address = jvm.java.net.InetSocketAddress("127.0.0.1", 0)
        builder = jvm.org.sparkproject.connect.grpc.netty.NettyServerBuilder.forAddress(address)
        service = jvm.org.apache.spark.sql.connect.service.SparkConnectService(False)
        return int(builder.addService(service).build().start().getPort())
