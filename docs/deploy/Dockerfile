# Doyen with Java, Python and Spark. In the root of the repository:
#
#   docker build -f docs/deploy/Dockerfile -t doyen:local .
#
# See "Containers and Helm" in the book.

ARG BASE_IMAGE=debian:bookworm-slim
# The version in rust-toolchain.toml, on the same Debian.
ARG RUST_IMAGE=rust:1.100.1-bookworm

# `--build-context build=FOLDER` replaces this stage with a tarball unpacked in FOLDER/package.
FROM ${RUST_IMAGE} AS build
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    cargo xtask package --format tar --fast --out /out \
 && mkdir /package \
 && tar -xzf /out/doyen-*.tar.gz -C /package --strip-components=1

FROM ${BASE_IMAGE} AS pyspark
LABEL org.opencontainers.image.title="Doyen" \
      org.opencontainers.image.description="A highly available job server for Apache Spark" \
      org.opencontainers.image.licenses="Apache-2.0"

# Spark's scripts need ps. curl is for health checks, and libgssapi for Kerberos.
RUN apt-get update \
 && apt-get install -y --no-install-recommends \
      ca-certificates curl libgssapi-krb5-2 openjdk-17-jre-headless procps python3 python3-venv tini \
 && rm -rf /var/lib/apt/lists/*

ARG SPARK_VERSION=3.5.6
RUN python3 -m venv /opt/pyspark \
 && /opt/pyspark/bin/pip install --no-cache-dir "pyspark==${SPARK_VERSION}"
ENV PATH=/opt/pyspark/bin:$PATH \
    LANG=C.UTF-8

FROM pyspark
# The job API and the class data archive are made now, so that the first context of a new container need not.
# The image's own configuration selects no defaults, since a new tag would change them for a running site.
RUN --mount=from=build,source=/package,target=/package \
    groupadd --gid 10001 doyen \
 && useradd --uid 10001 --gid 10001 --home-dir /var/lib/doyen --shell /usr/sbin/nologin doyen \
 && /package/install.sh \
 && sed -i 's/^doyen.defaults/#&/' /etc/doyen/1.conf \
 && doyen jvm install --connect --dir /usr/local/share/doyen/jvm \
 && install -d -o doyen -g doyen /var/lib/doyen-binaries

# Numeric, so that Kubernetes can verify runAsNonRoot.
USER 10001:10001
WORKDIR /var/lib/doyen
EXPOSE 8090 2552 15002
# Drivers die with the container. Stopped first, they record their end, and restart elsewhere at once.
ENV DOYEN_STOP_DRIVERS=true
# Drivers are detached from the server, so something else must reap them.
ENTRYPOINT ["tini", "--"]
CMD ["doyen", "server", "--config", "/etc/doyen/1.conf"]
