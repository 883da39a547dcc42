#!/usr/bin/env bash
# From a fresh checkout to the first answer of a function: installs packages, builds, starts a cluster on this machine,
# deploys an example and calls it. Running it again is safe.
#
# Systems other than Debian 12 and 13 build in a private Debian tree (deploy/debian-tree.sh); the programs run on the machine itself.
#
# If the build finds no GCC 16, CMake 4.4 or Python 3.15, they come from conda-forge (deploy/install-toolchain.sh).
#
# The script uses sudo for missing packages and tools, for that tree and, if you agree, for the cluster's agent. Everything else belongs to you.
# --sudo and --no-sudo answer the question about the agent. Without a terminal, the answer is no.
set -euo pipefail

case "$*" in
"") answer= ;;
--sudo) answer=yes ;;
--no-sudo) answer=no ;;
*)
    echo "usage: deploy/quickstart.sh [--sudo | --no-sudo]" >&2
    exit 2
    ;;
esac
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=deploy/host_system.sh
. deploy/host_system.sh
root=$PWD
PATH=$root/build/release/bin:$PATH

step() {
    printf '\n== %s\n' "$*"
}

# Whether root has started a cluster like the one below.
root_has_one() {
    local process
    for process in /proc/[0-9]*; do
        if [ "$(stat -c %u "$process" 2>/dev/null)" = 0 ] &&
            tr '\0' ' ' 2>/dev/null <"$process/cmdline" | grep -q 'skep-scheduler --config .*/skep/dev/'; then
            return 0
        fi
    done
    return 1
}

wants_sudo() {
    if [ -z "$answer" ] && [ -t 0 ] && [ -t 2 ] && [ "$(id -u)" -ne 0 ] && command -v sudo >/dev/null; then
        cat >&2 <<END
Most container images, network access from functions, and CPU limits need an agent that runs as root.
It runs from copies in /var/lib/skep-dev, and adds mounts and firewall rules. skep dev stop removes all of these.
END
        read -r -p "Run the agent as root, through sudo? [y/N] " answer || answer=no
    fi
    [[ ${answer,,} =~ ^(y|yes)$ ]]
}

if [ "$(id -u)" -ne 0 ]; then
    closed=$(find build -maxdepth 2 ! -writable -print -quit 2>/dev/null || true)
    if [ -n "$closed" ]; then
        echo "quickstart: you cannot write to $root/$closed, which root built; run: sudo chown -R $(id -un) build" >&2
        exit 1
    fi
    if root_has_one; then
        echo "A cluster started by root is also running here. It is left alone, and you get your own cluster;"
        echo "sudo $root/build/release/bin/skep dev stop stops root's cluster."
    fi
fi

step "Check this machine"
libc=$(getconf GNU_LIBC_VERSION 2>/dev/null || true)
if ! sort -V -C <<<"glibc 2.34"$'\n'"$libc"; then
    echo "quickstart: Skep needs glibc 2.34 or later, as in Ubuntu 22.04 or Enterprise Linux 9; this machine has ${libc:-another C library}" >&2
    exit 1
fi
with_sudo=()
if skep dev status >/dev/null 2>&1; then
    echo "a cluster runs here"
else
    ! wants_sudo || with_sudo=(--sudo)
    deploy/check-sandbox.sh "${with_sudo[@]}"
    echo "sandboxes can run here"
fi

step "Packages from Debian, and from conda-forge the build tools that are missing"
builder=()
if builds_natively; then
    deploy/install-deps.sh
else
    deploy/install-deps.sh --run
    builder=(deploy/debian-tree.sh)
fi

step "Build (preset release, into build/release)"
# Ninja has a target for each directory: all but the tests, which are more than half of the work.
(
    use_toolchain
    "${builder[@]}" bash -ec 'cmake --preset release; cmake --build --preset release --target {agent,cli,common,deploy,proto,scheduler,simulations}/all'
)

step "Start a cluster on this machine"
if skep dev status >/dev/null 2>&1; then
    echo "a cluster is already running"
    [ "$answer" != yes ] || echo "--sudo does not change it; for a new cluster, first run: build/release/bin/skep dev stop"
elif [ "${#with_sudo[@]}" -ne 0 ]; then
    echo "skep dev --detach --sudo"
    skep dev --detach --sudo || {
        echo "quickstart: to continue without root, run: deploy/quickstart.sh --no-sudo" >&2
        exit 1
    }
else
    echo "skep dev --detach"
    skep dev --detach
fi

# The build put a copy with the compiled program there; the source is docs/examples/hello.
step "Deploy the example hello: skep deploy build/release/examples/hello"
skep deploy build/release/examples/hello --context dev

step "Call it: skep call hello --data world"
skep call hello --data world --context dev

cat <<END

Skep runs. What to try next, from $root:
  build/release/bin/skep why hello     why it was placed and started as it was
  build/release/bin/skep logs hello    what its instances wrote
  build/release/bin/skep dev stop      stop the cluster and remove its data
END
