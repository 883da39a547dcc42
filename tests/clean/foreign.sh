#!/usr/bin/env bash
# The README on a system whose packages cannot build Skep, from a fresh clone, as an ordinary user with sudo (first_user.sh).
#
#     tests/clean/foreign.sh [STEP...]     interrupt, quickstart, examples, tests and archive by default
#
# The system imitates Ubuntu 22.04: Debian 11's base system under Ubuntu's name, with conda-forge's glibc 2.34 and Python 3.10, and Debian 12's OpenSSL.
# CCACHE_DIR=FOLDER lets the build take from there what ccache has. The ordinary user must be able to write there.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=deploy/host_system.sh
. deploy/host_system.sh
cache=${SKEP_DEPS_CACHE:-/var/cache}
libraries=usr/lib/$(uname -m)-linux-gnu
if [ "$(os_field VERSION_CODENAME)" != bookworm ] || [ ! -d "$cache/skep-glibc-2.34" ] || [ ! -e "$cache/skep-python-3.10/complete" ]; then
    echo "foreign: skipped; it needs Debian 12, and what deploy/install-deps.sh --foreign installs with micromamba"
    exit 0
fi

root=$(mktemp -d /var/tmp/skep-foreign.XXXXXX)
trap 'rm -rf "$root"' EXIT
git clone --quiet --depth 1 "file://$PWD" "$root/skep"
install -D -t "$root/$libraries" "$cache/skep-glibc-2.34"/*.so.* "/$libraries"/lib{ssl,crypto}.so.3
install -D -t "$root/usr/local/bin" "$(command -v micromamba)"
cp -a "$cache/skep-python-3.10" "$root/usr/local/python"
install -D -m 644 "$(host_certificates)" "$root/usr/local/share/ca-certificates/machine.crt"
[ ! -f /etc/pip.conf ] || cp --parents /etc/pip.conf "$root"

[ "$#" -gt 0 ] || set -- interrupt quickstart examples tests archive
mapfile -t hub_settings < <(env | grep -E '^HF_(ENDPOINT|HUB_DISABLE_\w+|HUB_\w+_TIMEOUT)=')
# shellcheck disable=SC2016 # for the shell inside
tests/clean/root.sh --network ${CCACHE_DIR:+--share "$CCACHE_DIR"} bullseye "$root" bash -euo pipefail -c '
    ldconfig
    apt-get -q update && apt-get -y -q install --no-install-recommends sudo curl ca-certificates
    ln -s /usr/local/python/bin/python3{,.10} /usr/bin
    printf "ID=ubuntu\nVERSION_ID=\"22.04\"\nVERSION_CODENAME=jammy\n" >/etc/os-release
    useradd --create-home tester
    echo "tester ALL=(ALL) NOPASSWD: ALL" >/etc/sudoers.d/tester
    mv /skep /home/tester && chown -R tester: /home/tester && chmod 750 /home/tester
    runuser -u tester -- env "$@"' - ${SKEP_DEBIAN_MIRROR:+"SKEP_DEBIAN_MIRROR=$SKEP_DEBIAN_MIRROR"} \
    ${CCACHE_DIR:+"CCACHE_DIR=$CCACHE_DIR"} "${hub_settings[@]}" /home/tester/skep/tests/clean/first_user.sh "$@"
echo "foreign: passed"
