# The images of an Ottla node. From the root of the sources, on any host:
#   docker build -f deploy/image/Dockerfile -t ottla .
#   docker build -f deploy/image/Dockerfile -t ottla-kafka --target kafka .
# For a finished binary, build.sh replaces the first stage.
FROM rust:1.100-slim-trixie AS files
WORKDIR /source
COPY . .
RUN cargo build --profile dist --locked --package ottla-cli \
    && deploy/image/files.sh target/dist/ottla /files \
    && rm -rf target

# The program, the libraries that it is linked to, and a CA bundle.
FROM scratch AS minimal
COPY --from=files /files/rootfs/ /
# A new volume takes over the owner and the mode of the directory that it is mounted on. Group 0 may
# write there, because OpenShift runs containers as any user in that group.
COPY --from=files --chown=65532:0 /files/data/ /var/lib/
USER 65532:65532
VOLUME /var/lib/ottla
EXPOSE 9092 9093
STOPSIGNAL SIGTERM
ENV OTTLA_CONFIG=/etc/ottla/ottla.toml OTTLA_IN_IMAGE=true
# Asks this node alone. It is healthy once the cluster is founded and the node has joined it.
HEALTHCHECK --interval=5s --timeout=5s --start-period=60s CMD ["/ottla", "server", "health"]
ENTRYPOINT ["/ottla"]
CMD ["server"]

# Stands in for apache/kafka, cp-kafka, Bitnami's and wurstmeister's images. Like them it has no
# health check, because it also runs Kafka's tools in containers without a broker.
FROM debian:trixie-slim AS kafka
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates netcat-openbsd \
    && rm -rf /var/lib/apt/lists/*
COPY --from=files /files/rootfs/ottla /usr/bin/ottla
COPY --from=files /files/kafka-layout.sh /files/cub /files/start-kafka.sh /tmp/layout/
RUN OTTLA_IN_IMAGE=true /tmp/layout/kafka-layout.sh && rm -r /tmp/layout
USER 1000:1000
WORKDIR /home/appuser
VOLUME /var/lib/kafka/data /bitnami/kafka /kafka /var/lib/ottla
EXPOSE 9092
STOPSIGNAL SIGTERM
ENV OTTLA_CONFIG=/etc/ottla/ottla.toml OTTLA_IN_IMAGE=true
CMD ["/etc/kafka/docker/run"]

# The default target.
FROM minimal
