#!/usr/bin/env bash
# Runs a command as root on a Debian that nobody prepared: its base system, and what Skep needs to run if asked for. It has mounts, processes and
# control groups of its own and lives in memory, so that nothing is left when it ends, however it ends.
#
#     tests/clean/root.sh [--run] [--network] [--share PATH] bookworm|trixie FOLDER COMMAND [ARGUMENT...]
#     tests/clean/root.sh --archive bookworm|trixie PACKAGE...
#
# The files in FOLDER are copied into the root first. --run: with the packages of `deploy/install-deps.sh --run`, curl, and the program by which
# packages make users. --network: the machine's network instead of loopback alone. --share: a folder of the machine that is there, too. Packages come from
# where this machine's apt gets its own. Roots are kept in /var/cache/skep-roots.
# --archive runs nothing: it prints the path of a root's tar archive, with the packages of `deploy/install-deps.sh --run` and those that you name.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=deploy/debian_sources.sh
. deploy/debian_sources.sh
cache=/var/cache/skep-roots
beside_run=(curl systemd-standalone-sysusers)
root=/mnt # in a mount namespace of its own; each machine has the folder

own=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
environment=(PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LANG=C.UTF-8 DEBIAN_FRONTEND=noninteractive)
for name in http_proxy https_proxy no_proxy; do
    [ -z "${!name:-}" ] || environment+=("$name=${!name}")
done

# The mounts of control groups that agents use.
mapfile -t control_groups < <(awk '($3 == "cgroup" && $4 ~ /(^|,)(memory|cpu|cpuacct|pids|blkio)(,|$)/) || $3 == "cgroup2" { print $2 }' /proc/self/mounts)

# ---- In the namespaces ----

# configure_apt SUITE: the machine's sources with another release's name, its proxies, keys and passwords.
configure_apt() {
    local file
    rm -f "$root"/etc/apt/sources.list.d/*
    debian_sources "$own" "$1" >"$root/etc/apt/sources.list"
    apt-config dump | grep -E '^Acquire::.* ".+";$' | grep -vE '^Acquire::(IndexTargets|Changelogs|CompressionTypes)' >"$root/etc/apt/apt.conf.d/90machine" || true
    # The files that these name, and where a mirror's certificate is known.
    {
        sed -nE 's/.*signed-by=([^]]*).*/\1/p' "$root/etc/apt/sources.list" | tr , '\n'
        sed -nE 's/.* "(\/.*)";/\1/p' "$root/etc/apt/apt.conf.d/90machine"
        printf '%s\n' /etc/apt/auth.conf /etc/apt/auth.conf.d /etc/apt/trusted.gpg.d
        ! grep -q https: "$root/etc/apt/sources.list" || echo /etc/ssl/certs/ca-certificates.crt
    } | while read -r file; do
        [ ! -e "$file" ] || cp -rn --parents "$file" "$root"
    done
}

# make_base SUITE: Debian's smallest system.
make_base() {
    local mirror proxy
    mirror=$(debian_sources "$own" "$1" | sed -nE "s/^deb (\[.*\] )?(\S+) $1 main$/\2/p" | head -n 1)
    [ -n "$mirror" ] || fail "apt has no source of Debian's own packages"
    proxy=$(apt-config dump Acquire::http::Proxy | sed -nE 's/.* "(.+)";/\1/p')
    env ${proxy:+"http_proxy=$proxy"} debootstrap --variant=minbase "$1" "$root" "$mirror"
}

# add_packages SUITE PACKAGE...
add_packages() {
    local packages
    if [ "$1" = bullseye ]; then
        # Debian 11 stands in for other distributions (archive.sh), so it gets only what the release archive takes from a host.
        packages=(libcurl4 libarchive13 libnftables1 python3 ca-certificates)
        set -- "$1"
    else
        mapfile -t packages < <(SKEP_OS_RELEASE=$root/etc/os-release deploy/install-deps.sh --run --list)
    fi
    configure_apt "$1"
    cp -L /etc/resolv.conf /etc/hosts "$root/etc"
    mount -t proc proc "$root/proc"
    mount --bind /dev "$root/dev"
    install /dev/stdin "$root/usr/sbin/policy-rc.d" <<<$'#!/bin/sh\nexit 101' # no package starts its service
    chroot "$root" env -i "${environment[@]}" sh -ec 'apt-get -q update; apt-get -y -q install --no-install-recommends "$@"; apt-get clean' - \
        "${packages[@]}" "${@:2}"
    rm "$root/usr/sbin/policy-rc.d"
    umount "$root/dev" "$root/proc"
    # Each use gets the machine's configuration anew; passwords are not kept.
    rm -rf "$root"/etc/apt/{auth.conf*,apt.conf.d/90machine,sources.list} "$root"/var/lib/apt/lists/*
}

# make_root SUITE FROM ARCHIVE PACKAGE...: from debootstrap, or with packages from the archive FROM.
make_root() {
    mount -t tmpfs -o mode=755,size=4g root "$root"
    if [ -z "$2" ]; then
        make_base "$1"
    else
        tar -x -f "$2" -C "$root"
        add_packages "$1" "${@:4}"
    fi
    tar -c -f "$3" -C "$root" --exclude './var/cache/apt/archives/*.deb' --exclude './proc/*' --exclude './sys/*' --exclude './dev/*' .
}

# enter SUITE ARCHIVE GROUP SHARED FOLDER COMMAND...: as a container has it.
enter() {
    local suite=$1 archive=$2 group=$3 shared=$4 folder=$5 name path
    shift 5
    mount -t tmpfs -o mode=755,size=12g root "$root"
    tar -x -f "$archive" -C "$root"
    configure_apt "$suite"
    cp -L /etc/resolv.conf /etc/hosts "$root/etc"
    cp -a --no-preserve=ownership "$folder/." "$root"
    chmod 755 "$root"

    mount -t proc proc "$root/proc"
    mount --rbind /sys "$root/sys"
    for path in "${control_groups[@]}"; do
        mount --bind "$path/$group" "$root$path"
    done
    mount -t tmpfs -o mode=755 dev "$root/dev"
    for name in null zero full random urandom tty; do
        touch "$root/dev/$name"
        mount --bind "/dev/$name" "$root/dev/$name"
    done
    mknod "$root/dev/loop-control" c 10 237
    for name in {0..63}; do
        mknod "$root/dev/loop$name" b 7 "$name"
    done
    mkdir "$root"/dev/{pts,shm} "$root/before"
    mount -t devpts -o newinstance,ptmxmode=0666 pts "$root/dev/pts"
    mount -t tmpfs -o mode=1777 shm "$root/dev/shm"
    ln -s pts/ptmx "$root/dev/ptmx"
    ln -s /proc/self/fd "$root/dev/fd"
    if [ -n "$shared" ]; then
        mkdir -p "$root$shared"
        mount --bind "$shared" "$root$shared"
    fi
    ip link set lo up
    cd "$root"
    pivot_root . before
    umount -l /before
    rmdir /before
    exec env -i "${environment[@]}" "$@"
}

# ---- Outside ----

fail() {
    echo "clean root: $*" >&2
    exit 1
}

# isolated [--net] FUNCTION...: one of this script's, in mount and process namespaces of its own, which end with this script.
child=
isolated() {
    local options=(--mount --pid --fork --kill-child)
    if [ "$1" = --net ]; then
        options+=(--net)
        shift
    fi
    # In the background: a signal is heard at once then.
    unshare "${options[@]}" tests/clean/root.sh --inside "$@" </dev/null &
    child=$!
    local status=0
    wait "$child" || status=$?
    child=
    return "$status"
}

if [ "${1:-}" = --inside ]; then
    shift
    "$@"
    exit 0
fi

with_run=false
only_archive=false
shared=
net=(--net)
while [[ "${1:-}" == --* ]]; do
    case "$1" in
    --run) with_run=true ;;
    --archive) with_run=true only_archive=true ;;
    --network) net=() ;;
    --share)
        shared=$2
        shift
        ;;
    *) fail "no option $1" ;;
    esac
    shift
done
if $only_archive; then
    [ "$#" -ge 2 ] || fail "usage: tests/clean/root.sh --archive bookworm|trixie PACKAGE..."
    beside_run=("${@:2}")
else
    [ "$#" -ge 3 ] || fail "usage: tests/clean/root.sh [--run] [--network] bookworm|trixie FOLDER COMMAND..."
fi
suite=$1
[ "$(id -u)" -eq 0 ] || fail "needs root"

group=skep-clean-$$
new=
leave() {
    trap - EXIT
    if [ -n "$child" ]; then
        # The first process of the namespace takes all others with it, and then unshare ends, which hears no signal before.
        read -r first <"/proc/$child/task/$child/children" || true
        kill -KILL "${first:-$child}" 2>/dev/null || true
        wait "$child" 2>/dev/null || true
    fi
    [ -z "$new" ] || rm -f "$new"
    for path in "${control_groups[@]}"; do
        [ ! -d "$path/$group" ] || find "$path/$group" -depth -type d -exec rmdir {} +
    done
}
trap leave EXIT
trap 'exit 130' INT
trap 'exit 143' TERM HUP

# kept NAME FROM: the archive NAME, made if it is not there. Others may be making it.
kept() {
    local archive=$cache/$1.tar
    exec 9>"$cache/$suite.lock"
    flock 9
    if [ ! -f "$archive" ]; then
        echo "clean root: making $archive" >&2
        new=$archive.$$
        isolated make_root "$suite" "$2" "$new" "${beside_run[@]}" >"$cache/$1.log" 2>&1 || {
            tail -n 20 "$cache/$1.log" >&2
            fail "could not make a root of $suite; see $cache/$1.log"
        }
        mv "$new" "$archive"
        new=
        find "$cache" -name "$suite-*" -mtime +7 -delete # of older lists
    fi
    exec 9>&-
}

mkdir -p "$cache"
kept "$suite" ""
archive=$cache/$suite.tar
if $with_run; then
    list=$({ sed -n '/^run_packages=/,/^)/p' deploy/install-deps.sh && echo "${beside_run[@]}"; } | sha256sum | cut -c1-12)
    kept "$suite-$list" "$archive"
    archive=$cache/$suite-$list.tar
fi
if $only_archive; then
    echo "$archive"
    exit 0
fi
for path in "${control_groups[@]}"; do
    mkdir "$path/$group"
done
isolated "${net[@]}" enter "$suite" "$archive" "$group" "$shared" "${@:2}"
