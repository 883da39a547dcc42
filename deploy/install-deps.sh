#!/usr/bin/env bash
# Installs what Skep needs from the packages of Debian 12 or 13. A few packages are unpacked into /var/cache/skep-* instead.
# If PATH lacks GCC 16, CMake 4.4, Python 3.15 or, with --dev, Node.js 26 or micromamba, these come from conda-forge (deploy/install-toolchain.sh).
# On any other system it installs them into a private Debian 12 (deploy/debian-tree.sh), and only those of --run on the machine itself.
# Running it again changes nothing, unless `apt-get update` has found another version of an unpacked package: that is unpacked again.
#   deploy/install-deps.sh             to build and run
#   deploy/install-deps.sh --dev       also to lint, test and fuzz
#   deploy/install-deps.sh --gvisor    also runsc, for functions with isolation: gvisor
#   deploy/install-deps.sh --bench     also the systems and runtimes that tests/bench works with
#   deploy/install-deps.sh --examples  also the large programs of docs/guides/other-languages.md
#   deploy/install-deps.sh --ec2       also aws and moto, an imitation of EC2, to test the EC2 provider; and the glibc of Amazon Linux
#   deploy/install-deps.sh --s3        also SeaweedFS, an S3 server, to test backups
#   deploy/install-deps.sh --web       also npm's Express, to test web functions
#   deploy/install-deps.sh --projects  also uv, Poetry, PDM, pnpm, Yarn, skopeo, a registry, MooseFS, NFS and Debian 13's runsc, to test deploys and volumes
#   deploy/install-deps.sh --buildah   also buildah and skopeo, to compare the images of Dockerfiles and build steps
#   deploy/install-deps.sh --opentelemetry  also OpenTelemetry's Python SDK, to test traces
#   deploy/install-deps.sh --foreign   also an older glibc and Python, to imitate other distributions
#   deploy/install-deps.sh --arm64     also clang, qemu, and Debian for arm64 with two kernels, to build and test for arm64
#   deploy/install-deps.sh --previous  also what only the previous release needs to build, if anything, to test the upgrade
#   deploy/install-deps.sh --packages  also to make Debian packages
#   deploy/install-deps.sh --run       no more than programs that were built elsewhere need
# With --list it installs nothing and prints the packages' names, one a line.
set -euo pipefail
umask 022 # what root unpacks is for everybody
# shellcheck source=deploy/debian_sources.sh
. "$(dirname "${BASH_SOURCE[0]}")/debian_sources.sh"
# shellcheck source=deploy/host_system.sh
. "$(dirname "${BASH_SOURCE[0]}")/host_system.sh"

fail() {
    echo "install-deps: $*" >&2
    exit 1
}

usage() {
    echo "usage: deploy/install-deps.sh [--run] [--dev] [--gvisor] [--bench] [--examples] [--ec2] [--s3] [--trust] [--web] [--projects] [--buildah] [--opentelemetry] [--foreign] [--arm64] [--previous] [--packages] [--list]"
}

with_build=true
with_dev=false
with_gvisor=false
with_bench=false
with_examples=false
with_ec2=false
with_s3=false
with_opentelemetry=false
with_trust=false
with_web=false
with_projects=false
with_buildah=false
with_foreign=false
with_arm64=false
with_packaging=false
only_list=false
for option in "$@"; do
    case "$option" in
    --run) with_build=false ;;
    --dev) with_dev=true ;;
    --gvisor) with_gvisor=true ;;
    --bench) with_bench=true ;;
    --examples) with_examples=true ;;
    --ec2) with_ec2=true ;;
    --s3) with_s3=true ;;
    --trust) with_trust=true ;;
    --web) with_web=true ;;
    --projects) with_projects=true ;;
    --buildah) with_buildah=true ;;
    --opentelemetry) with_opentelemetry=true ;;
    --foreign) with_foreign=true ;;
    --arm64) with_arm64=true ;;
    --previous) ;; # Release 0.3.0 builds with the same packages as this tree.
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

architecture=$(host_architecture) || fail "Skep runs on x86-64 and arm64, and this machine is $(uname -m)"
if [ "$architecture" = amd64 ]; then
    qemu_package=qemu-system-x86
    conda_platform=linux-64
    cuda_target=x86_64-linux
else
    qemu_package=qemu-system-arm
    conda_platform=linux-aarch64
    cuda_target=sbsa-linux
fi

# Where the releases differ: the libraries' names, what the compiler's and Python's packages are called, and llhttp.
case "$(os_field ID) $(os_field VERSION_ID)" in
"debian 12")
    release=bookworm
    t64=
    libgcc_package=libgcc-12-dev
    prometheus_packages=(prometheus)
    llhttp_run_packages=()
    llhttp_packages=()
    release_dev_packages=(libpython3.11-testsuite)
    haproxy_libraries=(liblua5.3-0)
    ;;
"debian 13")
    release=trixie
    t64=t64
    libgcc_package=libgcc-14-dev
    prometheus_packages=(prometheus promtool)
    llhttp_run_packages=(libllhttp9.2)
    llhttp_packages=(libllhttp-dev)
    release_dev_packages=(libpython3.13-testsuite)
    haproxy_libraries=(liblua5.4-0 libjemalloc2)
    ;;
*)
    ! $only_list || fail "this is $(os_field ID) $(os_field VERSION_ID); --list has names only for Debian 12 (bookworm) and 13 (trixie)"
    ! $with_build || exec "$(dirname "${BASH_SOURCE[0]}")/debian-tree.sh" --root deploy/install-deps.sh "$@"
    [ "$#" -eq 1 ] || fail "on this system, --run goes with no other option"
    # The programs have the other libraries inside (deploy/static_link.py).
    host_install libssl.so.3 libcurl.so.4 libarchive.so.13 libnftables.so.1 python3 python-3.10 certificates mkfs.ext4 git
    echo "install-deps: this machine has all that Skep needs to run"
    exit 0
    ;;
esac

# What the programs load and start.
run_packages=(
    "libuv1$t64" libnng1 "libssl3$t64" libprotobuf-c1 libyaml-0-2 libjansson4 libpopt0
    libzstd1 "libarchive13$t64" "libcurl4$t64" libnftables1 libmnl0 libcjose0
    libnghttp2-14 "${llhttp_run_packages[@]}"
    python3 erofs-utils e2fsprogs ca-certificates git
)
library_packages=(
    libc6-dev libuv1-dev libnng-dev libssl-dev libprotobuf-c-dev libyaml-dev libcmocka-dev
    libseccomp-dev libcap-dev libarchive-dev libjansson-dev uthash-dev libbsd-dev libpopt-dev
    libzstd-dev libcurl4-openssl-dev libnghttp2-dev "${llhttp_packages[@]}"
    libnftables-dev libmnl-dev libcjose-dev nettle-dev
)
build_packages=(
    binutils make patch ninja-build pkg-config protobuf-c-compiler "${library_packages[@]}" tzdata valgrind
    python3 python3-pil python3-pip openssl iproute2 procps erofs-utils libdeflate-tools
)
packaging_packages=(debhelper git apt-utils gpg gpg-agent)
dev_packages=(
    "${packaging_packages[@]}"
    clang-22 clang-tidy-22 clang-format-22 llvm-22 libclang-rt-22-dev lld shellcheck flake8 ccache
    gcc # for tests that compile inside a cell, which sees only /usr
    softhsm2 libengine-pkcs11-openssl
    nftables faketime strace
    curl jq python3-jsonschema
    runsc
    nghttp2-client python3-numpy busybox sqlite3 zsh fish
    mmdebstrap mypy nodejs node-typescript
    mkdocs mkdocs-material python3-pymdownx graphviz
    chromium chromium-driver fonts-inter pebble lego
    python3-fastapi python3-flask python3-uvicorn python3-websockets python3-alembic libpq-dev python3-dev
    "$qemu_package" kmod e2fsprogs systemd debootstrap systemd-container openssh-client
    libpcre2-8-0 "libopentracing-c-wrapper0$t64" "${haproxy_libraries[@]}" # for the unpacked nginx and HAProxy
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
examples_packages=(chromium libreoffice-writer-nogui fonts-dejavu-core)

packages=("${run_packages[@]}")
! $with_build || packages+=("${build_packages[@]}")
! $with_dev || packages+=("${dev_packages[@]}")
! $with_gvisor || packages+=("${gvisor_packages[@]}")
! $with_bench || packages+=("${bench_packages[@]}")
! $with_examples || packages+=("${examples_packages[@]}")
! $with_ec2 || packages+=(awscli)
! $with_buildah || packages+=(netavark)
! $with_arm64 || packages+=(clang-22 binutils-aarch64-linux-gnu qemu-user qemu-system-arm kmod busybox xz-utils)
! $with_packaging || packages+=("${packaging_packages[@]}")
if $only_list; then
    printf '%s\n' "${packages[@]}" | sort -u
    exit 0
fi

as_root=()
can_be_root() {
    [ "$(id -u)" -eq 0 ] || command -v sudo >/dev/null
}
need_root() {
    can_be_root || fail "run this as root, or install sudo; missing: $*"
    [ "$(id -u)" -eq 0 ] || as_root=(sudo)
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

tools=()
! $with_build || tools+=(gcc cmake python3)
! $with_dev || tools+=(node micromamba)
"$(dirname "${BASH_SOURCE[0]}")/install-toolchain.sh" "${tools[@]}"
use_toolchain

# ---- Packages that are unpacked, not installed ----

cache=${SKEP_DEPS_CACHE:-/var/cache} # a test names another directory
apt_options=()                       # where apt finds the packages to unpack; empty: in the machine's sources

# candidates PACKAGE...: a line of PACKAGE=VERSION for each, from apt's local lists. Fails when apt does not know a package.
candidates() {
    local package version
    for package in "$@"; do
        version=$(LC_ALL=C apt-cache "${apt_options[@]}" policy "$package" | sed -n 's/^ *Candidate: \([0-9]\)/\1/p')
        [ -n "$version" ] || return 1
        echo "$package=$version"
    done
}

# extract DIRECTORY PACKAGE...
extract() {
    local directory=$1 file
    shift
    (cd "$directory" && apt "${apt_options[@]}" -o APT::Sandbox::User=root download "$@") || return
    for file in "$directory"/*.deb; do
        "${as_root[@]}" dpkg-deb -x "$file" "$directory" && "${as_root[@]}" rm "$file" || return
    done
}

# replace DIRECTORY FINISH PACKAGE...: DIRECTORY changes only once its replacement is complete. The files get the current time, since
# the times in a package may be older than a build, which would then keep its objects.
replace() {
    local directory=$1 finish=$2 new=$1.new versions
    shift 2
    need_root "$* in $directory"
    refresh
    echo "install-deps: unpacking $* into $directory"
    versions=$(candidates "$@") &&
        "${as_root[@]}" rm -rf "$new" &&
        "${as_root[@]}" mkdir -p "$new" &&
        extract "$new" "$@" &&
        "$finish" "$new" "$@" &&
        "${as_root[@]}" tee "$new/versions" <<<"$versions" >/dev/null &&
        "${as_root[@]}" find "$new" -exec touch -h {} + &&
        "${as_root[@]}" rm -rf "$directory" &&
        "${as_root[@]}" mv "$new" "$directory"
}

# unpack DIRECTORY FINISH PACKAGE...: unpacks the packages unless DIRECTORY has apt's candidate versions of them, and calls FINISH with the
# new directory and the packages. Comparing needs neither root nor the network. An old copy that cannot be replaced still works, so that is a warning.
unpack() {
    local directory=$1 versions
    if [ ! -d "$directory" ]; then
        replace "$@" || fail "could not unpack ${*:3} into $directory"
    elif versions=$(candidates "${@:3}") && [ "$versions" != "$(cat "$directory/versions" 2>/dev/null)" ]; then
        { can_be_root && replace "$@"; } ||
            echo "install-deps: warning: could not update $directory to ${versions//$'\n'/ }; run this script again as root, with network access" >&2
    fi
}

# with_sources LISTS SOURCES COMMAND...: runs the command while apt knows only SOURCES, the lines of a sources.list. apt keeps their
# lists in the temporary directory LISTS, so the machine's sources and lists do not change.
with_sources() {
    local lists=$1 status=0
    local apt_options=(-o "Dir::Etc::SourceList=$lists/sources.list" -o Dir::Etc::SourceParts=/dev/null -o Dir::State::status=/dev/null
        -o "Dir::State::Lists=$lists/lists" -o "Dir::Cache=$lists/cache" -o Acquire::Languages=none -o APT::Sandbox::User=root
        -o "APT::Architecture=$architecture" -o "APT::Architectures::=$architecture")
    "${as_root[@]}" mkdir -p "$lists"/{lists,cache} &&
        "${as_root[@]}" tee "$lists/sources.list" <<<"$2" >/dev/null &&
        apt "${apt_options[@]}" update &&
        "${@:3}" || status=$?
    "${as_root[@]}" rm -rf "$lists"
    return "$status"
}

# Without this copy of libraft's source, CMake downloads it for each build directory.
keep_libraft() {
    local fetch scratch archive status=0
    fetch=$(dirname "${BASH_SOURCE[0]}")/fetch-libraft.sh
    ! "$fetch" --check "$cache/skep-libraft" || return 0
    can_be_root && scratch=$(mktemp -d) || return
    need_root "libraft's source in $cache/skep-libraft"
    echo "install-deps: downloading libraft's source into $cache/skep-libraft"
    { [ -n "${SKEP_LIBRAFT_SOURCE:-}" ] || refresh; } &&
        archive=$("$fetch" "$scratch") &&
        "${as_root[@]}" install -D -m 644 -t "$cache/skep-libraft" "$archive" || status=$?
    rm -rf "$scratch"
    return "$status"
}
if $with_build; then
    keep_libraft || echo "install-deps: warning: could not download libraft's source into $cache/skep-libraft; the build tries again" >&2
fi

# Debian 12 has llhttp only as sources, in a package that depends on Node.js.
finish_llhttp() {
    "${as_root[@]}" rm -rf "$1/usr/share/nodejs"
}
if $with_build && [ "${#llhttp_packages[@]}" -eq 0 ]; then
    unpack "$cache/skep-llhttp" finish_llhttp node-llhttp
fi

# Skep brings uv and a Dockerfile parser along, which Debian lacks. Without this copy of their wheels, CMake downloads them for each build directory.
wheel_pins=$(dirname "${BASH_SOURCE[0]}")/wheels.txt
download_wheels() {
    local directory=$1 machine=$2 scratch status=0
    can_be_root && scratch=$(mktemp -d) || return
    need_root "the wheels in $directory"
    echo "install-deps: downloading uv and the Dockerfile parser into $directory"
    pip3 download --ignore-requires-python --quiet --no-deps --platform "manylinux2014_$machine" --requirement "$wheel_pins" --dest "$scratch" </dev/null &&
        "${as_root[@]}" rm -rf "$directory" &&
        "${as_root[@]}" install -D -m 644 -t "$directory" "$scratch"/*.whl "$wheel_pins" || status=$?
    rm -rf "$scratch"
    return "$status"
}
# keep_wheels DIRECTORY MACHINE
keep_wheels() {
    cmp -s "$wheel_pins" "$1/wheels.txt" || download_wheels "$@" ||
        echo "install-deps: warning: could not download the wheels into $1; the build tries again" >&2
}
! $with_build || keep_wheels "$cache/skep-wheels" "$(uname -m)"

# Lint and tests need ruff, pyright and a current mypy, which Debian lacks, and jsonschema for a Python that is not Debian's.
tool_pins=$(dirname "${BASH_SOURCE[0]}")/python-tools.txt
install_python_tools() {
    local scratch status=0
    can_be_root && scratch=$(mktemp -d) || return
    need_root "the Python tools in $cache/skep-python-tools"
    echo "install-deps: installing the Python tools into $cache/skep-python-tools"
    pip3 install --quiet --requirement "$tool_pins" --target "$scratch" </dev/null &&
        chmod 755 "$scratch" &&
        "${as_root[@]}" rm -rf "$cache/skep-python-tools" &&
        "${as_root[@]}" cp -rT "$scratch" "$cache/skep-python-tools" &&
        "${as_root[@]}" cp "$tool_pins" "$cache/skep-python-tools" || status=$?
    rm -rf "$scratch"
    return "$status"
}
if $with_dev && ! cmp -s "$tool_pins" "$cache/skep-python-tools/python-tools.txt"; then
    install_python_tools || echo "install-deps: warning: could not install the Python tools; lint and some tests will fail" >&2
fi

# tests/vm runs Debian's own kernel; installing it would change how this machine boots. linux-image-ARCHITECTURE has the kernel's version and
# depends on the package with its files. Most of them are drivers that no virtual machine needs.
finish_kernel() {
    local package
    package=$(LC_ALL=C apt-cache "${apt_options[@]}" depends "$2" | sed -n 's/^ *Depends: *//p' | head -n 1)
    [ -n "$package" ] || fail "$2 depends on no kernel"
    extract "$1" "$package" || return
    if [ -d "$1/usr/lib/modules" ]; then # Debian 13
        "${as_root[@]}" mkdir -p "$1/lib" && "${as_root[@]}" mv "$1/usr/lib/modules" "$1/lib" || return
    fi
    "${as_root[@]}" rm -rf "${1:?}"/usr "$1"/lib/modules/*/kernel/{sound,drivers/{gpu,media,infiniband,scsi,staging,iio,hwmon}} \
        "$1"/lib/modules/*/kernel/drivers/net/{ethernet,wireless}
    "${as_root[@]}" depmod -b "$1" "$(ls "$1/lib/modules")"
}
if $with_dev; then
    unpack "$cache/skep-kernel" finish_kernel "linux-image-$architecture"
    # A test has Prometheus scrape a cluster. Installing it would start it as a service.
    unpack "$cache/skep-prometheus" true "${prometheus_packages[@]}"
    # The same holds for the proxies that deploy/proxies is tested with.
    unpack "$cache/skep-proxies" true nginx haproxy
fi

# skep login is tested against two identity providers. Installing glewlwyd would start it, so only its libraries are installed.
finish_glewlwyd() {
    local libraries
    mapfile -t libraries < <(LC_ALL=C apt-cache depends glewlwyd | sed -n 's/^ *Depends: \(lib.*\)/\1/p')
    apt install --no-install-recommends "${libraries[@]}"
}
# from_npm NAME VERSION: installs the package into $cache/skep-NAME, unless it is there. The directory's name has no scope.
from_npm() {
    local directory=$cache/skep-${1##*/} scratch status=0
    [ ! -d "$directory" ] || return 0
    need_root "$directory"
    scratch=$(mktemp -d)
    echo "install-deps: installing npm's $1 into $directory"
    # Unlike Debian's Node.js, conda-forge's does not read this machine's certificate authorities.
    NODE_EXTRA_CA_CERTS=${NODE_EXTRA_CA_CERTS:-$(host_certificates)} \
        timeout 300 npm install --prefix "$scratch" --no-save --ignore-scripts --no-audit --no-fund --loglevel=error "$1@$2" </dev/null &&
        "${as_root[@]}" rm -rf "$directory.new" &&
        "${as_root[@]}" mkdir "$directory.new" &&
        "${as_root[@]}" cp -r "$scratch/node_modules" "$directory.new" &&
        "${as_root[@]}" mv "$directory.new" "$directory" || status=$?
    rm -rf "$scratch"
    [ "$status" -eq 0 ] || fail "could not install $1; --dev installs npm"
}
if $with_trust; then
    unpack "$cache/skep-glewlwyd" finish_glewlwyd glewlwyd glewlwyd-common libjs-jquery libjs-bootstrap4 libjs-popper.js
    from_npm oidc-provider 9
fi
! $with_web || from_npm express 5

# Installing these would start servers, or change the machine's firewall tools.
finish_registry() {
    apt install --no-install-recommends "libgpgme11$t64" libdevmapper1.02.1
}
finish_moosefs() {
    local libraries
    mapfile -t libraries < <(LC_ALL=C apt-cache depends moosefs-client | sed -n 's/^ *Depends: \(lib.*\)/\1/p')
    apt install --no-install-recommends "${libraries[@]}"
}
finish_nfs() {
    local libraries
    mapfile -t libraries < <(LC_ALL=C apt-cache depends nfs-kernel-server | sed -n 's/^ *Depends: \(lib.*\)/\1/p')
    apt install --no-install-recommends "${libraries[@]}"
}
# Debian 12's runsc cannot write to MooseFS (agent/gvisor/late_close.h).
unpack_new_runsc() {
    local sources
    if ! sources=$(debian_sources bookworm trixie | grep ' trixie main$'); then
        unpack "$cache/skep-runsc" true runsc
    elif [ ! -d "$cache/skep-runsc" ]; then
        need_root "Debian 13's runsc"
        with_sources "$cache/skep-runsc.apt" "$sources" unpack "$cache/skep-runsc" true runsc
    fi
}
if $with_projects || $with_buildah; then
    unpack "$cache/skep-registry" finish_registry skopeo docker-registry
fi
if $with_projects; then
    unpack "$cache/skep-moosefs" finish_moosefs moosefs-master moosefs-chunkserver moosefs-client
    unpack "$cache/skep-nfs" finish_nfs nfs-kernel-server
    unpack_new_runsc
    from_npm pnpm 10
    from_npm yarn 1
    from_npm @yarnpkg/cli-dist 4
fi

# ---- Debian for arm64: the sysroot of the cross build, and the files and kernels of tests/vm/vm.sh --arm64 ----

arm64=$cache/skep-arm64
arm64_packages=(
    "${run_packages[@]}" "${library_packages[@]}" "$libgcc_package"
    base-files base-passwd bash dash coreutils diffutils findutils grep sed mawk tar gzip util-linux mount hostname libc-bin tzdata
    procps iproute2 nftables strace busybox-static kmod openssl curl jq runsc python3-pil
)
unpack_arm64_root() {
    local downloads=$arm64/apt/cache/archives
    echo "install-deps: unpacking Debian for arm64 into $arm64/root"
    apt "${apt_options[@]}" install --download-only --no-install-recommends "${arm64_packages[@]}" &&
        "${as_root[@]}" rm -rf "$arm64/root.new" &&
        "${as_root[@]}" "$(dirname "${BASH_SOURCE[0]}")/arm64-root.sh" "$arm64/root.new" "$downloads"/*.deb &&
        "${as_root[@]}" rm -rf "$arm64/root" &&
        "${as_root[@]}" mv "$arm64/root.new" "$arm64/root" &&
        "${as_root[@]}" tee "$arm64/packages" <<<"${arm64_packages[*]}" >/dev/null
}
# from_arm64 RELEASE COMMAND...: runs the command while apt knows only that release's packages for arm64.
from_arm64() {
    local architecture=arm64 sources
    need_root "Debian for arm64 in $arm64"
    refresh &&
        sources=$(debian_sources "$release" "$1" | grep ' main$') &&
        with_sources "$arm64/apt" "$sources" "${@:2}"
}
if $with_arm64; then
    if [ "$(cat "$arm64/packages" 2>/dev/null)" != "${arm64_packages[*]}" ]; then
        from_arm64 "$release" unpack_arm64_root || fail "could not unpack Debian for arm64 into $arm64/root"
    fi
    [ -d "$arm64/kernel" ] || from_arm64 "$release" unpack "$arm64/kernel" finish_kernel linux-image-arm64
    # Debian 12 has no kernel with pages of 16 KiB.
    [ -d "$arm64/kernel-16k" ] || from_arm64 trixie unpack "$arm64/kernel-16k" finish_kernel linux-image-arm64-16k
    keep_wheels "$arm64/wheels" aarch64
fi

# ---- Packages of conda-forge ----

# conda_copy TARGET COPY PACKAGE...: creates a temporary environment, and calls COPY with it and the path that then becomes TARGET.
conda_copy() {
    local target=$1 copy=$2 scratch status=0
    shift 2
    can_be_root && scratch=$(mktemp -d) || return
    need_root "$target"
    echo "install-deps: installing conda-forge's $1 as $target"
    CONDA_PKGS_DIRS=$scratch/packages timeout 300 micromamba create -y -q -p "$scratch/env" --override-channels -c conda-forge "$@" </dev/null &&
        "${as_root[@]}" rm -rf "$target.new" &&
        "$copy" "$scratch/env" "$target.new" &&
        "${as_root[@]}" mv "$target.new" "$target" || status=$?
    rm -rf "$scratch"
    return "$status"
}

# from_conda_forge TEST TARGET COPY PACKAGE...: calls conda_copy unless TARGET exists. Without TARGET the test is skipped, so no failure here
# stops the script.
from_conda_forge() {
    if [ -e "$2" ]; then
        return
    elif ! command -v micromamba >/dev/null; then
        echo "install-deps: without micromamba there is no $4: the $1 test is skipped"
    elif ! conda_copy "${@:2}"; then
        echo "install-deps: warning: could not install conda-forge's $4: the $1 test is skipped" >&2
    fi
}

copy_static_program() {
    "${as_root[@]}" install -D "$1/bin/$(basename "$2" .new)" "$2"
}
if $with_dev; then
    # A test stores backups in `rclone serve s3`, which exists since rclone 1.65. Debian 12 and 13 have 1.60.
    from_conda_forge S3 "$cache/skep-rclone/usr/bin/rclone" copy_static_program 'rclone>=1.65'
    from_conda_forge scanner "$cache/skep-osv-scanner/usr/bin/osv-scanner" copy_static_program 'osv-scanner>=2.2'
fi
! $with_s3 || from_conda_forge SeaweedFS "$cache/skep-seaweedfs/usr/bin/weed" copy_static_program 'seaweedfs>=4.18'

# The release archive is tested with the oldest glibc that it supports.
copy_glibc() {
    "${as_root[@]}" cp -rLT "$1/$(uname -m)-conda-linux-gnu/sysroot/lib64" "$2"
}
! { $with_ec2 || $with_foreign; } || from_conda_forge 'glibc 2.34' "$cache/skep-glibc-2.34" copy_glibc "sysroot_$conda_platform=2.34"

# Debian 12 has no OpenTelemetry. Its modules are pure Python, so any interpreter can use a copy.
copy_python_modules() {
    "${as_root[@]}" cp -rT "$1/lib/python3.11/site-packages" "$2"
}
! $with_opentelemetry || from_conda_forge OpenTelemetry "$cache/skep-opentelemetry" copy_python_modules opentelemetry-sdk python=3.11

# A conda environment cannot be moved, so it is made in place.
conda_create() {
    local directory=$1 status=0
    shift
    can_be_root || return
    need_root "$directory"
    echo "install-deps: installing conda-forge's $1 into $directory"
    "${as_root[@]}" rm -rf "$directory"
    "${as_root[@]}" env CONDA_PKGS_DIRS="$directory.packages" timeout 600 "$(command -v micromamba)" \
        create -y -q -p "$directory" --override-channels -c conda-forge "$@" </dev/null &&
        "${as_root[@]}" touch "$directory/complete" || status=$?
    "${as_root[@]}" rm -rf "$directory.packages"
    return "$status"
}

# conda_environment TEST DIRECTORY PACKAGE...: without the environment, the test is skipped.
conda_environment() {
    if [ -e "$2/complete" ]; then
        return
    elif ! command -v micromamba >/dev/null; then
        echo "install-deps: without micromamba there is no ${3%%[>=]*}: the $1 test is skipped"
    elif ! conda_create "${@:2}"; then
        echo "install-deps: warning: could not install conda-forge's ${3%%[>=]*}: the $1 test is skipped" >&2
    fi
}
# Debian 12 has neither moto nor uv, and its Poetry and PDM cannot read today's lock files. PDM 2.29 allows hishel 2, but fails with it.
! $with_ec2 || conda_environment EC2 "$cache/skep-moto" 'moto>=5' flask flask-cors
! $with_projects || conda_environment 'lock file' "$cache/skep-lockers" uv 'poetry>=2' pdm 'hishel<2' python=3.11
! $with_foreign || conda_environment 'Ubuntu 22.04' "$cache/skep-python-3.10" python=3.10
# Debian 12's buildah knows neither heredocs nor COPY --exclude.
! $with_buildah || conda_environment Dockerfile "$cache/skep-buildah" 'buildah>=1.41'

# ---- NVIDIA's driver library, assembler and headers, which tests use without a GPU ----

cuda=$cache/skep-cuda
# copy_libcuda FROM DIRECTORY: the name of DIRECTORY is the driver version that the library must have.
copy_libcuda() {
    "${as_root[@]}" install -D -m 644 "$(find "$1" -type f -name "libcuda.so.$(basename "$2" .new).*")" "$2/libcuda.so.1"
}
copy_toolkit() {
    "${as_root[@]}" install -D -t "$2/bin" "$1/bin/ptxas" &&
        "${as_root[@]}" install -D -m 644 -t "$2/include" "$1/targets/$cuda_target"/include/{cuda,nvml}.h
}
finish_libcuda() {
    copy_libcuda "$1" "$1" && "${as_root[@]}" rm -rf "${1:?}/usr"
}
# Driver 535 is in the non-free section of Debian 12, which few machines have among their sources.
libcuda_from_debian() {
    local sources
    can_be_root || return
    need_root "$cuda/535"
    refresh &&
        sources=$({ debian_sources bookworm bookworm && debian_sources trixie bookworm; } | grep ' bookworm main$') &&
        with_sources "$cuda.apt" "${sources// main/ non-free}" replace "$cuda/535" finish_libcuda libcuda1
}
if $with_dev; then
    from_conda_forge "libcuda 575" "$cuda/575" copy_libcuda cuda-compat=12.9
    from_conda_forge "libcuda 595" "$cuda/595" copy_libcuda cuda-compat=13.2
    from_conda_forge "CUDA toolkit" "$cuda/toolkit" copy_toolkit cuda-nvcc-tools=13 "cuda-cudart-dev_$conda_platform=13" cuda-nvml-dev=13
    [ -d "$cuda/535" ] || libcuda_from_debian ||
        echo "install-deps: warning: could not unpack Debian 12's libcuda1: the libcuda 535 test is skipped" >&2
fi
