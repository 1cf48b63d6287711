# The image of an Ottla node: the program, the C library that it is linked to, and a CA bundle.
# Built by build.sh, which puts them into rootfs/.
FROM scratch
COPY rootfs/ /
# A new volume takes over the owner of the directory that it is mounted on.
COPY --chown=65532:65532 data/ /var/lib/ottla/
USER 65532:65532
VOLUME /var/lib/ottla
EXPOSE 9092 9093
STOPSIGNAL SIGTERM
ENV OTTLA_CONFIG=/etc/ottla/ottla.toml
# Asks this node alone. It is healthy once the cluster is founded and the node has joined it.
HEALTHCHECK --interval=5s --timeout=5s --start-period=60s CMD ["/ottla", "server", "health"]
ENTRYPOINT ["/ottla"]
CMD ["server"]
