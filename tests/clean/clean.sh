#!/usr/bin/env bash
# Skep on machines that nobody prepared: the smallest Debian 12 and 13, where `skep dev` and functions must answer.
#
#     tests/clean/clean.sh run       the programs of build/release, installed, with the packages of `install-deps.sh --run` alone;
#                                    then their Debian packages (packages.sh)
#     tests/clean/clean.sh build     deploy/quickstart.sh from a fresh clone: packages, build, cluster, first answer
#     tests/clean/clean.sh test      tests/run.sh from a fresh clone, as an ordinary user with sudo
#
# CCACHE_DIR=FOLDER lets the build take from there what ccache has; the clean machine gets that one package more.
# SUITES="bookworm trixie" says which. Both at once, since half of the time is waiting; what each wrote is shown when it ends.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=deploy/host_system.sh
. deploy/host_system.sh
use_toolchain

folder=$(mktemp -d /var/tmp/skep-clean.XXXXXX)
children=()
leave() {
    trap - EXIT
    [ "${#children[@]}" -eq 0 ] || kill "${children[@]}" 2>/dev/null || true
    wait
    rm -rf "$folder"
}
trap leave EXIT
trap 'exit 130' INT
trap 'exit 143' TERM HUP

# A fresh clone, and this machine's way to the indexes from which the toolchain comes.
clone() {
    mkdir "$folder/root"
    git clone --quiet --depth 1 "file://$PWD" "$folder/root/skep"
    install -D -m 644 "$(host_certificates)" "$folder/root/usr/local/share/ca-certificates/machine.crt"
    [ ! -f /etc/pip.conf ] || cp --parents /etc/pip.conf "$folder/root"
}

# What both check in the end.
# shellcheck disable=SC2016 # for the shell inside
answers='
    mkdir /upper
    echo "def handle(payload): return payload.upper()" >/upper/main.py
    printf "name: upper\nruntime: python\nhandler: main.py:handle\n" >/upper/skep.yaml
    skep deploy /upper
    test "$(skep call upper --data "hello again")" = "HELLO AGAIN"
    skep dev stop
    test -z "$(find /sys/fs/cgroup -path "*/skep/*" -print -quit)"
'
after=
case "${1:-}" in
run)
    DESTDIR=$folder/root cmake --install build/release >/dev/null
    XDG_STATE_HOME=$folder deploy/build-packages.sh --no-build "$folder/root/packages" >/dev/null
    cp tests/clean/packages.sh "$folder/root/packages"
    options=(--run)
    after='
        rm -r /usr/local/{bin,include,lib,share}/* /upper
        /packages/packages.sh'
    # shellcheck disable=SC2016
    command='
        skep dev --detach
        skep deploy /usr/local/share/skep/examples/hello
        test "$(skep call hello --data Ada)" = "hello, Ada"'
    ;;
build)
    clone
    options=(--network)
    before=
    if [ -n "${CCACHE_DIR:-}" ]; then
        options+=(--share "$CCACHE_DIR")
        before="
            apt-get -q update && apt-get -y -q install --no-install-recommends ccache
            export CCACHE_DIR=$CCACHE_DIR CCACHE_NOHASHDIR=1"
    fi
    # shellcheck disable=SC2016
    command=$before'
        cd /skep
        deploy/quickstart.sh | tee /said
        grep -q "installing from conda-forge" /said
        grep -qx "hello, world" /said
        PATH=/skep/build/release/bin:$PATH
        skep setting set isolation.interval 0s'
    ;;
test)
    clone
    options=(--network)
    answers=
    command='
        apt-get -q update && apt-get -y -q install --no-install-recommends sudo
        useradd --create-home tester
        echo "tester ALL=(ALL) NOPASSWD: ALL" >/etc/sudoers.d/tester
        chown -R tester: /skep
        runuser -u tester -- /skep/tests/run.sh'
    ;;
*)
    echo "usage: tests/clean/clean.sh run|build|test" >&2
    exit 2
    ;;
esac

read -ra suites <<<"${SUITES:-bookworm trixie}"
for suite in "${suites[@]}"; do
    tests/clean/root.sh "${options[@]}" "$suite" "$folder/root" bash -euo pipefail -c "$command$answers$after" >"$folder/$suite" 2>&1 &
    children+=($!)
done
failed=0
for i in "${!suites[@]}"; do
    status=0
    wait "${children[i]}" || status=$?
    if [ "$status" -eq 0 ]; then
        sed -n '/^Steps, in seconds:/,$p' "$folder/${suites[i]}"
        echo "clean ${suites[i]}: passed"
    else
        failed=1
        grep -av ' Passed ' "$folder/${suites[i]}" | tail -n 200 >&2
        echo "clean ${suites[i]}: FAILED with $status" >&2
    fi
done
children=()
[ "$failed" -eq 0 ]
