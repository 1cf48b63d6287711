#!/bin/bash
# Lays out the image variant `kafka`: the tools, start scripts and directories of Kafka's images.
# Runs as root inside the image, which has /usr/bin/ottla. tests/system/swap/ runs it, too.
set -euo pipefail
umask 022
here=$(cd "$(dirname "$0")" && pwd)
if [ "${OTTLA_IN_IMAGE:-}" != true ]; then
    echo "this script changes /usr, /etc and /opt, and is only for building the image" >&2
    exit 2
fi

# script PATH LINE…
script() {
    mkdir -p "$(dirname "$1")"
    printf '%s\n' '#!/bin/sh' "${@:2}" > "$1"
    chmod 755 "$1"
}

ln -s usr/bin/ottla /ottla
# As in Confluent's image, on which start scripts rely.
ln -sf bash /usr/bin/sh
for directory in /usr/bin /opt/kafka/bin /opt/bitnami/kafka/bin; do
    /usr/bin/ottla install-kafka-tools $directory >/dev/null
done
install -m 755 "$here/cub" /usr/bin/cub

start='exec /usr/bin/ottla server'
script /etc/kafka/docker/run 'exec /usr/bin/start-kafka.sh'
install -m 755 "$here/start-kafka.sh" /usr/bin/start-kafka.sh
script /opt/bitnami/scripts/kafka/run.sh "$start"
script /opt/bitnami/scripts/kafka/entrypoint.sh 'exec "$@"'
ln -s opt/bitnami/scripts/kafka/{entrypoint,run}.sh /

# Testcontainers and Compose files empty `configure` and `ensure`, edit them with sed -i, and append
# commands to them. They source `bash-config`, also from plain sh.
confluent=/etc/confluent/docker
for step in configure ensure; do
    script $confluent/$step '# Ottla reads KAFKA_* itself. Lines that are appended run before it starts.' \
        'set -e'
done
script $confluent/bash-config 'set -e'
script $confluent/launch "$start"
script $confluent/run ". $confluent/bash-config" $confluent/{configure,ensure} "exec $confluent/launch"
# Testcontainers starts ZooKeeper beside the broker unless it is asked for KRaft.
script /usr/bin/zookeeper-server-start 'echo "Ottla needs no ZooKeeper, so none is started."'

# Bitnami's server.properties must not exist: a node takes it for a mounted one.
mkdir -p /etc/{ottla,kafka/secrets} /mnt/shared/config /opt/{kafka,bitnami/kafka}/config /home/appuser
echo '# For kafka-server-start.sh. KAFKA_* and --override add to this file.' \
    > /opt/kafka/config/server.properties

# Scripts pass this file to Kafka's tools.
echo '# KAFKA_* variables configure the node.' > /etc/kafka/kafka.properties

# Apache's and Confluent's images run as 1000, Bitnami's as 1001 in group 0.
printf '%s\n' 'appuser:x:1000:1000::/home/appuser:/bin/bash' 'bitnami:x:1001:0::/home/appuser:/bin/bash' \
    >> /etc/passwd
echo 'appuser:x:1000:' >> /etc/group
editable=(/etc/{kafka,confluent} /opt/{kafka,bitnami/kafka}/config /home/appuser)
chown -R 1000:0 "${editable[@]}"
chmod -R g=u "${editable[@]}"
# A new volume takes over the mode of the directory that it is mounted on.
install -d -m 777 /var/lib/kafka/data /bitnami/kafka /kafka /var/lib/ottla
