#!/usr/bin/env bash
# Installs what Skep needs from the packages of Debian 12 or 13. Running it again changes nothing.
#   deploy/install-deps.sh             to build and run
#   deploy/install-deps.sh --dev       also to lint, test and fuzz
#   deploy/install-deps.sh --gvisor    also runsc, for functions with isolation: gvisor
#   deploy/install-deps.sh --bench     also the systems and runtimes that tests/bench works with
#   deploy/install-deps.sh --examples  also the languages and programs of docs/guides/other-languages.md
#   deploy/install-deps.sh --packages  also to make Debian packages
#   deploy/install-deps.sh --run       no more than programs that were built elsewhere need
# With --list it installs nothing and prints the packages' names, one a line.
set -euo pipefail
umask 022 # what root unpacks is for everybody
# shellcheck source=deploy/debian_sources.sh
. "$(dirname "${BASH_SOURCE[0]}")/debian_sources.sh"

fail() {
    echo "install-deps: $*" >&2
    exit 1
}

usage() {
    echo "usage: deploy/install-deps.sh [--run] [--dev] [--gvisor] [--bench] [--examples] [--packages] [--list]"
}

with_build=true
with_dev=false
with_gvisor=false
with_bench=false
with_examples=false
with_packaging=false
only_list=false
for option in "$@"; do
    case "$option" in
    --run) with_build=false ;;
    --dev) with_dev=true ;;
    --gvisor) with_gvisor=true ;;
    --bench) with_bench=true ;;
    --examples) with_examples=true ;;
    --packages) with_packaging=true ;;
    --list) only_list=true ;;
    -h | --help)
        usage
        exit 0
        ;;
    *)
        usage >&2
        exit 2
        ;;
    esac
done

# A test names another file; every distribution has the default.
os_release=${SKEP_OS_RELEASE:-/etc/os-release}
[ -r "$os_release" ] || fail "no $os_release: Skep is built on Debian 12 and 13"
os_field() {
    sed -n "s/^$1=\"\{0,1\}\([^\"]*\)\"\{0,1\}\$/\1/p" "$os_release"
}

# Where the releases differ: the libraries' names, what the compiler's and Python's packages are called, libraft and llhttp.
case "$(os_field ID) $(os_field VERSION_ID)" in
"debian 12")
    t64=
    raft_packages=(libraft-dev)
    prometheus_packages=(prometheus)
    llhttp_run_packages=()
    llhttp_packages=()
    release_dev_packages=(clang-tidy-14 clang-format-14 libpython3.11-testsuite)
    ;;
"debian 13")
    t64=t64
    raft_packages=()
    prometheus_packages=(prometheus promtool)
    llhttp_run_packages=(libllhttp9.2)
    llhttp_packages=(libllhttp-dev)
    release_dev_packages=(libpython3.13-testsuite)
    ;;
*)
    fail "this is $(os_field ID) $(os_field VERSION_ID); Skep is built and tested on Debian 12 (bookworm) and 13 (trixie)." \
        "Use such a machine or container. To try it here, install the like of what this script lists," \
        "and give cmake -DSKEP_RAFT=FOLDER, where Debian 12's package libraft-dev 0.15 is unpacked."
    ;;
esac

# What the programs load and start.
run_packages=(
    "libuv1$t64" libnng1 "libssl3$t64" libprotobuf-c1 libcyaml1 libyaml-0-2 libjansson4 libpopt0
    libzstd1 liblz4-1 "libarchive13$t64" "libcurl4$t64" libnftables1 libmnl0
    libnghttp2-14 "${llhttp_run_packages[@]}"
    python3 erofs-utils ca-certificates
)
build_packages=(
    gcc libc6-dev make cmake ninja-build pkg-config protobuf-c-compiler
    libuv1-dev libnng-dev libssl-dev liblz4-dev libprotobuf-c-dev libcyaml-dev libyaml-dev libcmocka-dev
    libseccomp-dev libcap-dev libarchive-dev libjansson-dev uthash-dev libbsd-dev libpopt-dev
    libzstd-dev libcurl4-openssl-dev libnghttp2-dev "${llhttp_packages[@]}"
    libnftables-dev libmnl-dev nettle-dev tzdata valgrind
    python3 python3-pil openssl iproute2 erofs-utils
    "${raft_packages[@]}"
)
packaging_packages=(debhelper git)
dev_packages=(
    "${packaging_packages[@]}"
    clang llvm libclang-rt-dev shellcheck flake8 procps ccache
    softhsm2 libengine-pkcs11-openssl
    nftables faketime
    curl python3-jsonschema
    runsc
    nghttp2-client python3-numpy busybox git sqlite3 zsh fish
    mypy python3-pip nodejs node-typescript
    chromium chromium-driver fonts-inter
    qemu-system-x86 kmod e2fsprogs systemd debootstrap
    "${release_dev_packages[@]}"
)
# Builds of Node.js other than Debian's bring their own npm, and conflict with Debian's.
command -v npm >/dev/null || dev_packages+=(npm)
gvisor_packages=(runsc)
# Most of these start a daemon where they are installed, so that only who asks for them gets them.
bench_packages=(
    gearman-job-server libgearman-dev bubblewrap crun runc runsc python3-numpy
    nginx nghttp2-client etcd-server etcd-client redis-server beanstalkd rabbitmq-server librabbitmq-dev
    nodejs golang-go default-jdk-headless
)
examples_packages=(golang-go rustc nodejs default-jdk-headless chromium libreoffice-writer-nogui fonts-dejavu-core)

packages=("${run_packages[@]}")
! $with_build || packages+=("${build_packages[@]}")
! $with_dev || packages+=("${dev_packages[@]}")
! $with_gvisor || packages+=("${gvisor_packages[@]}")
! $with_bench || packages+=("${bench_packages[@]}")
! $with_examples || packages+=("${examples_packages[@]}")
! $with_packaging || packages+=("${packaging_packages[@]}")
if $only_list; then
    printf '%s\n' "${packages[@]}" | sort -u
    exit 0
fi

as_root=()
need_root() {
    if [ "$(id -u)" -ne 0 ]; then
        command -v sudo >/dev/null || fail "run this as root, or install sudo; missing: $*"
        as_root=(sudo)
    fi
}
apt() {
    "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive \
        apt-get -y -q -o DPkg::Lock::Timeout=120 -o Acquire::Retries=3 "$@" </dev/null
}

refreshed=false
refresh() {
    $refreshed || apt update
    refreshed=true
}

missing=()
for package in "${packages[@]}"; do
    state=$(dpkg-query -W -f='${db:Status-Status}' "$package" 2>/dev/null || true)
    [ "$state" = installed ] || missing+=("$package")
done
if [ "${#missing[@]}" -eq 0 ]; then
    echo "install-deps: all ${#packages[@]} packages are installed"
else
    need_root "${missing[*]}"
    echo "install-deps: installing ${missing[*]}"
    refresh
    apt install --no-install-recommends "${missing[@]}"
fi

# Debian 13's libraft loses commands (scheduler/replica/guard.h): the build links Debian 12's, which is unpacked, not installed.
raft=/var/cache/skep-raft
unpack_raft() {
    local sources folder=$raft.new by_hand="unpack Debian 12's package libraft-dev 0.15 into $raft by hand (dpkg-deb -x)"
    refresh
    sources=$(debian_sources trixie bookworm | grep ' bookworm main$') ||
        fail "apt has no source of Debian 13's own packages, and so none of Debian 12's: $by_hand"
    echo "install-deps: unpacking Debian 12's libraft-dev into $raft"
    "${as_root[@]}" rm -rf "$folder"
    "${as_root[@]}" mkdir -p "$folder"/{lists,cache}
    "${as_root[@]}" tee "$folder/sources.list" <<<"$sources" >/dev/null
    local private=(-o "Dir::Etc::SourceList=$folder/sources.list" -o Dir::Etc::SourceParts=/dev/null
        -o "Dir::State::Lists=$folder/lists" -o "Dir::Cache=$folder/cache" -o Acquire::Languages=none -o APT::Sandbox::User=root)
    if ! apt "${private[@]}" update || ! (cd "$folder" && apt "${private[@]}" download libraft-dev); then
        fail "apt's mirror does not give Debian 12's packages: $by_hand"
    fi
    "${as_root[@]}" dpkg-deb -x "$folder"/libraft-dev_0.15.*.deb "$folder"
    "${as_root[@]}" rm -rf "$folder"/{*.deb,lists,cache,sources.list}
    "${as_root[@]}" mv "$folder" "$raft"
}
if $with_build && [ "${#raft_packages[@]}" -eq 0 ] && [ ! -d "$raft" ]; then
    need_root "Debian 12's libraft-dev"
    unpack_raft
fi

# Debian 12 has llhttp only as sources, in a package that depends on Node.js: it is unpacked, not installed.
llhttp=/var/cache/skep-llhttp
unpack_llhttp() {
    local folder=$llhttp.new
    refresh
    echo "install-deps: unpacking node-llhttp into $llhttp"
    "${as_root[@]}" rm -rf "$folder"
    "${as_root[@]}" mkdir -p "$folder"
    (cd "$folder" && apt -o APT::Sandbox::User=root download node-llhttp)
    "${as_root[@]}" dpkg-deb -x "$folder"/node-llhttp_*.deb "$folder"
    "${as_root[@]}" rm -rf "$folder"/*.deb "$folder"/usr/share/nodejs
    "${as_root[@]}" mv "$folder" "$llhttp"
}
if $with_build && [ "${#llhttp_packages[@]}" -eq 0 ] && [ ! -d "$llhttp" ]; then
    need_root "the sources of llhttp"
    unpack_llhttp
fi

# tests/vm runs Debian's own kernel. Its package is unpacked there, not installed: this machine goes on to start as before.
kernel=/var/cache/skep-kernel
unpack_kernel() {
    local package folder=$kernel.new
    refresh
    package=$(apt-cache depends linux-image-amd64 | sed -n 's/^ *Depends: *//p' | head -n 1)
    [ -n "$package" ] || fail "linux-image-amd64 depends on no kernel"
    echo "install-deps: unpacking $package into $kernel"
    "${as_root[@]}" rm -rf "$folder"
    "${as_root[@]}" mkdir -p "$folder"
    (cd "$folder" && apt -o APT::Sandbox::User=root download "$package")
    "${as_root[@]}" dpkg-deb -x "$folder/$package"_*.deb "$folder"
    # What no virtual machine needs is most of it.
    "${as_root[@]}" rm -rf "$folder"/*.deb "$folder"/usr "$folder"/lib/modules/*/kernel/{sound,drivers/{gpu,media,infiniband,scsi,staging,iio,hwmon}} \
        "$folder"/lib/modules/*/kernel/drivers/net/{ethernet,wireless}
    "${as_root[@]}" depmod -b "$folder" "$(ls "$folder/lib/modules")"
    "${as_root[@]}" mv "$folder" "$kernel"
}
if $with_dev && [ ! -d "$kernel" ]; then
    need_root "Debian's kernel for tests/vm"
    unpack_kernel
fi

# A test has Prometheus scrape a cluster. Its package is unpacked, not installed, which would start it as a service.
prometheus=/var/cache/skep-prometheus
unpack_prometheus() {
    local package folder=$prometheus.new
    refresh
    echo "install-deps: unpacking ${prometheus_packages[*]} into $prometheus"
    "${as_root[@]}" rm -rf "$folder"
    "${as_root[@]}" mkdir -p "$folder"
    (cd "$folder" && apt -o APT::Sandbox::User=root download "${prometheus_packages[@]}")
    for package in "$folder"/*.deb; do
        "${as_root[@]}" dpkg-deb -x "$package" "$folder"
    done
    "${as_root[@]}" rm -f "$folder"/*.deb
    "${as_root[@]}" mv "$folder" "$prometheus"
}
if $with_dev && [ ! -d "$prometheus" ]; then
    need_root "Debian's Prometheus for a test"
    unpack_prometheus
fi
