#!/usr/bin/env bash
# What foreign.sh runs as its ordinary user: the steps that the arguments name.
set -Eeuo pipefail
trap 'echo "first_user.sh:$LINENO: failed: $BASH_COMMAND" >&2' ERR
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
PATH=$PWD/build/release/bin:$PATH
tree=/var/cache/skep-debian-12

# kill_at PATH: makes the tree, and kills all of that as soon as the tree has the path.
kill_at() {
    local end=$((SECONDS + 900))
    setsid deploy/debian-tree.sh true &
    until sudo test -e "$tree/system/root/$1"; do
        [ "$SECONDS" -lt "$end" ] && [ -d "/proc/$!" ]
        sleep 0.2
    done
    # dpkg has a session of its own.
    # shellcheck disable=SC2016 # for root's shell
    sudo bash -c 'end() { kill -STOP "$1"; for child in $(cat /proc/"$1"/task/*/children); do end "$child"; done; kill -KILL "$1"; }; end "$0"' $!
    if wait $!; then false; fi
}

step_interrupt() {
    kill_at usr/bin/apt-get
    test ! -e "$tree/complete"
    kill_at usr/bin/ninja
    kill_at var/cache/skep-toolchain/gcc
}

step_quickstart() {
    test "$(getconf GNU_LIBC_VERSION)" = "glibc 2.34"
    python3 --version | grep -F "Python 3.10."
    deploy/quickstart.sh | tee ~/said
    grep -qx "hello, world" ~/said
    test -z "$(command -v gcc cmake)"
}

step_examples() {
    mkdir -p ~/greet ~/llama
    echo 'def handle(name): return f"hello, {name}"' >~/greet/main.py
    printf 'name: greet\nruntime: python\nhandler: main.py:handle\n' >~/greet/skep.yaml
    skep deploy ~/greet
    test "$(skep call greet --data '"Ada"')" = '"hello, Ada"'

    sed -n '/^# search.py$/,/^```$/p' README.md | head -n -1 >~/search.py
    skep deploy ~/search.py
    test "$(skep call search-model --data '{"query": "Who makes honey?", "texts": ["bankers", "bees"]}')" = '"bees"'

    sed -n '/^name: llama$/,/^web:/p' docs/guides/model-servers.md >~/llama/skep.yaml
    PYTHONPATH=tests/lib python3 -B -c 'import pathlib, tiny_model; tiny_model.write_model(pathlib.Path.home() / "llama/model.gguf")'
    skep deploy ~/llama | tee ~/said
    local port
    port=$(sed -n 's|^url: http://llama.localhost:\([0-9]*\)/.*|\1|p' ~/said)
    # Debian 11's curl does not know names below localhost.
    curl -sS --resolve "llama.localhost:$port:127.0.0.1" "http://llama.localhost:$port/v1/completions" -H "Authorization: Bearer $(skep token personal)" \
        -d '{"prompt": "Hello", "max_tokens": 8}' | grep -a '"completion_tokens":8'

    skep dev stop
    skep dev --schedulers 3 --agents 3 --detach
    skep cluster status --wait
    skep deploy ~/greet
    skep exercise run leader-killed --check 'skep call greet --data 1'
    skep dev stop
    rm -rf ~/llama ~/.cache/skep # This system's disk is memory.
}

step_tests() {
    tests/run.sh
    skep version
}

step_archive() {
    tar -x -f "$(deploy/build-archive.py ~/release)" -C ~/release
    ~/release/skep/bin/skep-agent --version
}

for step; do
    echo "== first user: $step"
    "step_$step"
    test -z "$(find ~ ! -user "$(id -u)" -print -quit)"
    if grep -F "$tree" /proc/self/mounts; then false; fi
done
