#!/usr/bin/env bash
# Builds the Debian package of Ottla:
#   deploy/deb/build.sh [BINARY [DIRECTORY]]
# Without a finished binary, one is built with `cargo build --profile dist`. The package is written to
# DIRECTORY, by default target/debian/. Needs dpkg-deb. REVISION (1 by default) is the package's
# revision, MAINTAINER its maintainer: "Name <address>".
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
target="${CARGO_TARGET_DIR:-$root/target}"

if [ $# -gt 0 ]; then
    binary=$1
else
    (cd "$root" && cargo build --profile dist --locked --package ottla-cli)
    binary="$target/dist/ottla"
fi

version="$("$binary" --version | cut -d' ' -f2)-${REVISION:-1}"
arch=$(dpkg --print-architecture)
# A static binary needs no library.
depends=adduser
if [[ $(ldd "$binary" 2>&1) == *libc.so* ]]; then
    # The oldest C library that has every symbol that the binary uses.
    glibc=$(grep -ao 'GLIBC_2\.[0-9]*' "$binary" | sort -uV | tail -n1 | cut -d_ -f2)
    depends="libc6 (>= $glibc), libgcc-s1, $depends"
fi
maintainer=${MAINTAINER:-Ottla <ottla@packages.invalid>}
# The same sources make the same package.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$root" log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH

stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
chmod 755 "$stage"
doc="$stage/usr/share/doc/ottla"
install -D -m 755 "$binary" "$stage/usr/bin/ottla"
install -D -m 644 "$here/ottla.toml" "$stage/etc/ottla/ottla.toml"
install -D -m 644 "$here/copyright" "$doc/copyright"
mkdir -p "$stage/usr/share/man/man1"
gzip -9n < "$here/ottla.1" > "$stage/usr/share/man/man1/ottla.1.gz"
install -D -m 644 -t "$doc/examples" "$root"/deploy/isolated/*.toml
install -D -m 644 "$root/deploy/systemd/ottla.service" "$stage/lib/systemd/system/ottla.service"
sed -i 's#/usr/local/bin/#/usr/bin/#' "$stage/lib/systemd/system/ottla.service"

completion() {
    mkdir -p "$stage/$(dirname "$2")"
    "$binary" completion "$1" > "$stage/$2"
}
completion bash usr/share/bash-completion/completions/ottla
completion zsh usr/share/zsh/vendor-completions/_ottla
completion fish usr/share/fish/vendor_completions.d/ottla.fish

{
    printf 'ottla (%s) unstable; urgency=medium\n\n' "$version"
    printf '  * Ottla %s. What changed stands in CHANGELOG.md of the sources.\n\n' "${version%-*}"
    printf ' -- %s  %s\n' "$maintainer" "$(date -Ru -d "@$SOURCE_DATE_EPOCH")"
} | gzip -9n > "$doc/changelog.Debian.gz"
chmod 644 "$doc/changelog.Debian.gz"

mkdir "$stage/DEBIAN"
install -m 755 -t "$stage/DEBIAN" "$here"/{postinst,prerm,postrm}
echo /etc/ottla/ottla.toml > "$stage/DEBIAN/conffiles"
(cd "$stage" && find usr lib -type f -print0 | sort -z | xargs -0 md5sum) > "$stage/DEBIAN/md5sums"
cat > "$stage/DEBIAN/control" <<CONTROL
Package: ottla
Version: $version
Architecture: $arch
Maintainer: $maintainer
Installed-Size: $(du -sk --exclude=DEBIAN "$stage" | cut -f1)
Depends: $depends
Recommends: ca-certificates
Section: net
Priority: optional
Description: event-streaming cluster
 Ottla keeps topics as partitioned, replicated, append-only logs. Producers
 write records to them, and consumers read them in order, as with Apache Kafka.
 A record is acknowledged once it is synced to disk on its in-sync replicas.
 .
 This package has the server, which runs as the systemd service ottla, and the
 command-line tool for clusters on this machine and others.
CONTROL

out=${2:-$target/debian}
mkdir -p "$out"
package="$out/ottla_${version}_$arch.deb"
dpkg-deb --root-owner-group --build "$stage" "$package"
