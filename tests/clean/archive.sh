#!/usr/bin/env bash
# The release archive of build/release, unpacked into a directory of any name: a call, an image, a memory snapshot and a backup.
#
#     tests/clean/archive.sh [SYSTEM...]     glibc-2.34, bookworm and trixie by default
#
# glibc-2.34 imitates Enterprise Linux 9: Debian 11, with Python 3.9 and libcurl 7.74, conda-forge's glibc 2.34 and Debian 12's OpenSSL.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
glibc=${SKEP_DEPS_CACHE:-/var/cache}/skep-glibc-2.34
libraries=usr/lib/$(uname -m)-linux-gnu
if ! grep -qx VERSION_CODENAME=bookworm /etc/os-release; then
    echo "archive: skipped, since the archive is built on Debian 12"
    exit 0
fi

folder=$(mktemp -d /var/tmp/skep-archive.XXXXXX)
trap 'rm -rf "$folder"' EXIT
archive=$(deploy/build-archive.py --from build/release "$folder/root/release")
echo "archive: $(basename "$archive") has $(stat -c %s "$archive") bytes"

# shellcheck disable=SC2016 # for the shell inside
steps='
    cd /release && sha256sum --quiet --check ./*.sha256
    mkdir -p "/opt/any where" /srv/image /srv/f && tar -x -f ./*.tar.gz -C "/opt/any where"
    PATH="/opt/any where/skep/bin:$PATH" skep="/opt/any where/skep"
    grep -q nng "$skep/sbom.cdx.json"
    ls "$skep/licenses" | grep -q nng
    ls "$skep"/licenses/libraft-source/{raft_*.tar.gz,*.patch} >/dev/null
    "$skep/lib/skep/uv" --version
    test -s "$skep/lib/skep/e2b_dockerfile_utils.whl"
    test -s "$skep/share/skep/CHANGELOG.md"
    getconf GNU_LIBC_VERSION
    skep dev --detach --data /srv/dev --pool cpu
    cd /srv
    cp "$skep/share/skep/examples/hello/hello" f
    deploy() {
        printf "%s\n" "name: $1" "runtime: c" "handler: ./hello" "${@:2}" >f/skep.yaml
        skep deploy f
        test "$(skep call "$1" --data Ada)" = "hello, Ada"
    }
    deploy plain "network: {egress: [\"192.0.2.1:9\"]}"
    deploy other "network: {egress: internet}"
    python3 -c "from ctypes import *; n = CDLL(\"libnftables.so.1\"); n.nft_ctx_new.restype = c_void_p
n.nft_run_cmd_from_buffer(c_void_p(n.nft_ctx_new(0)), b\"list ruleset\")" >rules
    for range in 169.254.0.0/16 127.0.0.0/8 100.64.128.0/18 fe80::; do
        grep -qF "$range" rules
    done

    cp -L --parents -t image /etc/passwd $(ldd f/hello | grep -o "/[^ ]*")
    skep image import small image
    deploy imaged "image: small"

    deploy restored "snapshot: memory" "scaling: {idle: 1s}"
    for try in $(seq 60); do
        ! skep call restored --data Ada -o json | grep -E "\"origin\": *\"(restored|standby)" || break
        [ "$try" -lt 60 ]
        sleep 2
    done

    skep backup create backup && skep backup verify backup --cluster-key "$(find dev -name cluster.key -print -quit)"
    SKEP_TOKEN=$(skep token create ci --role invoker --in default) SKEP_URL=$(grep -o "https://[^\"]*" ~/.config/skep/web.json | head -n 1) \
        SKEP_CA=dev/ca/ca.crt skep call plain --data Ada
    skep dev stop --data /srv/dev
'

[ "$#" -gt 0 ] || set -- glibc-2.34 bookworm trixie
for system; do
    suite=$system
    rm -rf "${folder:?}/root/usr"
    if [ "$system" = glibc-2.34 ] && [ ! -d "$glibc" ]; then
        echo "archive $system: skipped; deploy/install-deps.sh --ec2 installs that glibc"
        continue
    elif [ "$system" = glibc-2.34 ]; then
        suite=bullseye
        install -D -t "$folder/root/$libraries" "$glibc"/*.so.* "/$libraries"/lib{ssl,crypto}.so.3
    fi
    if ! tests/clean/root.sh --run "$suite" "$folder/root" bash -xeuo pipefail -c "ldconfig $steps" >"$folder/said" 2>&1 ||
        { [ "$system" = glibc-2.34 ] && ! grep -qx 'glibc 2.34' "$folder/said"; }; then
        tail -n 40 "$folder/said" >&2
        echo "archive $system: FAILED" >&2
        exit 1
    fi
    echo "archive $system: passed"
done
