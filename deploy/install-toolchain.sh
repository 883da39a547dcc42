#!/usr/bin/env bash
# Gets the tools that Debian lacks, or has only in older versions, from conda-forge, unless PATH has them. deploy/install-deps.sh calls it.
#
#     deploy/install-toolchain.sh gcc|cmake|python3|node|micromamba...
#
# Their commands are in /var/cache/skep-toolchain/bin. Each tool has its own environment beside that directory, since GCC would prefer
# the libraries of another tool in its environment, such as OpenSSL, to Debian's. Only the last step, the copy, uses sudo.
set -euo pipefail
umask 022
deploy=$(dirname "${BASH_SOURCE[0]}")
# shellcheck source=deploy/host_system.sh
. "$deploy/host_system.sh"
use_toolchain

fail() {
    echo "install-toolchain: $*" >&2
    exit 1
}

architecture=$(host_architecture) || fail "Skep runs on x86-64 and arm64, and this machine is $(uname -m)"
[ "$architecture" = amd64 ] && platform=linux-64 || platform=linux-aarch64
target=$(uname -m)-conda-linux-gnu

# CMakeLists.txt, CMakePresets.json, .python-version and package.json name the same versions.
declare -A oldest=([gcc]=16 [cmake]=4.4 [python3]=3.15 [node]=26 [micromamba]=2)
# GCC's package depends on a C library, which goes unused. That of 2.17 is the smallest download.
declare -A packages=(
    [gcc]="gcc_impl_$platform=${oldest[gcc]} sysroot_$platform=2.17"
    [cmake]="cmake=${oldest[cmake]}"
    [python3]="python=${oldest[python3]} pip"
    [node]="nodejs=${oldest[node]}"
    [micromamba]="micromamba=${oldest[micromamba]}"
)
declare -A commands=([gcc]="gcov cc gcc" [cmake]="ctest cmake" [python3]="pip3 python3" [node]="npm npx node" [micromamba]=micromamba)

is_current() {
    local option=--version said
    [ "$1" != gcc ] || option=-dumpfullversion
    said=$("$1" "$option" 2>/dev/null) && [[ $said =~ [0-9]+\.[0-9]+ ]] && sort -V -C <<<"${oldest[$1]}"$'\n'"${BASH_REMATCH[0]}"
}

# finish_gcc ENVIRONMENT: makes this GCC use Debian's headers and libraries, and lets programs find its sanitizers.
finish_gcc() {
    local runtime
    rm -rf "${1:?}/$target/sysroot"
    rm -f "$1/lib/gcc/$target"/*/specs # It would make every program search the environment for libraries, also in a release.
    cat >"$1/bin/gcc" <<END
#!/bin/sh
case "\$*" in *-fsanitize=*) set -- "\$@" "-Wl,-rpath,$toolchain/gcc/lib" ;; esac
exec "$toolchain/gcc/bin/$target-gcc" --sysroot=/ "\$@"
END
    chmod 755 "$1/bin/gcc"
    # ccache recognizes a compiler by its time, so that machines with the same package can share a cache.
    runtime=("$1/lib/gcc/$target"/*/libgcc.a)
    touch -r "${runtime[0]}" "$1/bin/gcc"
    ln -sf gcc "$1/bin/cc"
    ln -sf "$target-gcov" "$1/bin/gcov"
}

# keep TOOL: copies the tool's environment to its place. The link that is named like the tool comes last, and marks it as complete.
keep() {
    local name
    "${as_root[@]}" rm -rf "${toolchain:?}/bin/$1" "${toolchain:?}/$1"
    "${as_root[@]}" install -d "$toolchain/bin"
    "${as_root[@]}" cp -a --no-preserve=ownership "$scratch/$1" "$toolchain/$1"
    "${as_root[@]}" chmod -R u+rwX,go=rX "$toolchain/$1"
    for name in ${commands[$1]}; do
        "${as_root[@]}" ln -sf "../$1/bin/$name" "$toolchain/bin/$name"
    done
    hash -r
}

# create TOOL PACKAGE...: makes the tool's environment in the scratch directory. micromamba knows the user's mirrors, but Debian lacks it,
# and it needs /proc. pip can install the conda project's own library instead.
create() {
    if command -v micromamba >/dev/null && [ -e /proc/self ]; then
        CONDA_PKGS_DIRS=$scratch/packages MAMBA_ROOT_PREFIX=$scratch/root MAMBA_REGISTER_ENVS=false micromamba create -y --override-channels -p "$scratch/$1" \
            --relocate-prefix "$toolchain/$1" -c conda-forge ${certificates:+--ssl-verify "$certificates"} "${@:2}"
        return
    fi
    if [ ! -d "$scratch/rattler" ]; then
        echo "install-toolchain: downloading with PyPI's py-rattler"
        /usr/bin/python3 -m pip install --quiet --no-cache-dir --root-user-action=ignore --requirement "$deploy/rattler.txt" --target "$scratch/rattler" || return
    fi
    PYTHONPATH=$scratch/rattler /usr/bin/python3 -B "$deploy/conda_environment.py" "$scratch/cache" "$scratch/$1" "$toolchain/$1" "${@:2}"
}

install_tool() {
    local specs
    read -ra specs <<<"${packages[$1]}"
    create "$1" "${specs[@]}" || fail "could not get $1 from conda-forge; run this again, or put $1 ${oldest[$1]} or later on PATH"
    [ "$1" != gcc ] || finish_gcc "$scratch/$1"
    # Its OpenSSL then trusts what this machine trusts.
    [ ! -d "$scratch/$1/ssl" ] || [ -z "$certificates" ] || ln -sf "$certificates" "$scratch/$1/ssl/cacert.pem"
    keep "$1"
    is_current "$1" || fail "$toolchain/bin/$1 does not run"
}

missing=()
needed=
for tool; do
    [ -n "${oldest[$tool]:-}" ] || fail "usage: deploy/install-toolchain.sh gcc|cmake|python3|node|micromamba..."
    if ! is_current "$tool"; then
        missing+=("$tool")
        needed+="${needed:+, }$tool ${oldest[$tool]}"
    fi
done
[ "${#missing[@]}" -ne 0 ] || exit 0

as_root=()
if [ "$(id -u)" -ne 0 ]; then
    host_has sudo || fail "run this as root, or install sudo; missing: $needed"
    as_root=(sudo)
fi
echo "install-toolchain: PATH lacks $needed; installing from conda-forge into $toolchain"
exec </dev/null
certificates=$(host_certificates)
scratch=$(mktemp -d -p "${TMPDIR:-/var/tmp}")
trap 'rm -rf "$scratch"' EXIT
for tool in "${missing[@]}"; do
    install_tool "$tool"
done
echo "install-toolchain: Skep's scripts find these tools. For your own commands: export PATH=$toolchain/bin:\$PATH"
