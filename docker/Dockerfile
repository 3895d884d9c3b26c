# A container image of the broker, with the paths, variables, user and scripts that users of apache/kafka, of
# confluentinc/cp-kafka and of Testcontainers rely on: docs/operate/image.md. From the root of the repository:
#
#   docker build -f docker/Dockerfile -t ottla -t ottla:8.0.0 .            # the second tag is for Testcontainers
#   docker build -f docker/Dockerfile --target with-tools -t ottla:tools .    # with Java and all of Kafka's tools
#
# docker/build puts a folder with a finished program in the place of the stage `build`, and the suite image-run tests
# that image. No test builds the stages `build` and `with-tools`.
ARG BASE=debian:bookworm-slim

FROM rust:1.95-bookworm AS build
RUN apt-get update \
 && apt-get install -y --no-install-recommends build-essential clang pkg-config \
 && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
# The build context has no .git. For `ottla --version`: --build-arg OTTLA_COMMIT="$(git rev-parse HEAD)"
ARG OTTLA_COMMIT
RUN CARGO_TARGET_DIR=/target cargo build --release --locked --bin ottla
COPY LICENSE /doc/

FROM $BASE AS broker
# Identity providers need ca-certificates, health checks call curl, wget, nc and pgrep. `sh` is bash, because dash drops
# variables with a dash in their name, such as KAFKA_LISTENER_NAME_SECURE_SCRAM-SHA-512_SASL_JAAS_CONFIG.
RUN apt-get update \
 && apt-get install -y --no-install-recommends ca-certificates curl netcat-openbsd procps wget \
 && apt-get clean \
 && rm -rf /var/lib/apt/lists/* \
 && ln -sf bash /bin/sh \
 && useradd --uid 1000 --create-home --home-dir /home/appuser --shell /bin/bash appuser
COPY --from=build /target/release/ottla /usr/local/bin/ottla
COPY --from=build /doc /usr/share/doc/ottla
COPY docker/bin /opt/kafka/bin
COPY docker/kafka-docker /etc/kafka/docker
COPY docker/confluent-docker /etc/confluent/docker
COPY docker/layout /usr/local/bin/image-layout
# A program that needs a newer glibc fails here, and not in the first container.
RUN image-layout / && ottla --version
LABEL org.opencontainers.image.title=ottla org.opencontainers.image.licenses=Apache-2.0
# With OTTLA_IN_CONTAINER, metrics and health pages listen on every interface by default.
ENV PATH=/opt/kafka/bin:$PATH OTTLA_IN_CONTAINER=true
# Kubernetes checks runAsNonRoot only against a number.
USER 1000
WORKDIR /home/appuser
# The schema registry and the REST proxy listen only if they are switched on.
EXPOSE 9092 8081 8082 9404 9480
VOLUME ["/etc/kafka/secrets", "/var/lib/kafka/data", "/mnt/shared/config"]
# SIGTERM is a clean shutdown: `run` becomes the broker.
CMD ["/opt/kafka/docker/run"]

FROM broker AS with-tools
USER 0
COPY --from=eclipse-temurin:21-jre /opt/java/openjdk /opt/java/openjdk
COPY --from=apache/kafka:4.4.0 /opt/kafka /opt/kafka
COPY docker/bin/kafka-server-start.sh docker/bin/kafka-server-stop.sh docker/bin/kafka-storage.sh /opt/kafka/bin/
RUN image-layout /
ENV JAVA_HOME=/opt/java/openjdk
USER 1000

FROM broker
