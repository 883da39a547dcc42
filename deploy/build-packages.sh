#!/usr/bin/env bash
# Makes the Debian packages skep, skep-scheduler, skep-agent and libskep-runner-dev. Those made on Debian 12 install on 12 and 13.
#
#     deploy/build-packages.sh [OPTION...] [DIR]
#
# Installs what is needed, builds, and makes DIR (build/packages) a signed apt repository of the packages. Earlier versions move
# to DIR/earlier/VERSION.
#
#     --no-build         packs build/release as it is
#     --from BUILD_DIR   packs another build directory as it is
#     --version VERSION  gives the packages and their programs this version, for example to tell uncommitted changes apart
#     --key FILE         the secret signing key; see deploy/apt-repository.sh
#
# DEBFULLNAME and DEBEMAIL name the packages' maintainer. Only missing tools need root, and sudo is asked for them.
set -euo pipefail
umask 022

fail() {
    echo "build-packages: $*" >&2
    exit 1
}

usage() {
    echo "usage: deploy/build-packages.sh [--no-build | --from BUILD_DIR] [--version VERSION] [--key FILE] [DIR]" >&2
    exit 2
}

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
build=true
from=$root/build/release
version=
key=
while [[ "${1:-}" == -* ]]; do
    [ "$1" = --no-build ] || [ -n "${2:-}" ] || usage
    case "$1" in
    --no-build) build=false ;;
    --from) build=false from=$(realpath -m "$2") && shift ;;
    --version) version=$2 && shift ;;
    --key) key=$(realpath -m "$2") && shift ;;
    *) usage ;;
    esac
    shift
done
[ "$#" -le 1 ] || usage
# The length is limited by BUILD_VERSION_BYTES.
[[ -z "$version" || "$version" =~ ^[0-9][A-Za-z0-9.+~]{0,46}$ ]] ||
    fail "--version $version: use a digit, then at most 46 letters, digits and the characters .+~"
[ -z "$key" ] || [ -r "$key" ] || fail "--key: cannot read $key"
out=$(realpath -m "${1:-$root/build/packages}")
cd "$root"

# shellcheck source=deploy/host_system.sh
. deploy/host_system.sh
builds_natively || fail "Debian's packages are built on Debian 12 or 13; deploy/build-archive.py makes a release on any system"
use_toolchain
if $build; then
    deploy/install-deps.sh --packages
    cmake --preset release
    cmake --build --preset release --target {agent,cli,common,deploy,proto,scheduler,simulations}/all
fi

# The packages take their version from the programs (common/build_version.h).
built=
for program in skep skep-scheduler skep-agent skep-web; do
    [ -x "$from/bin/$program" ] || fail "$from has no $program: build it first"
    read -r _ said < <("$from/bin/$program" --version)
    [ "${built:=$said}" = "$said" ] || fail "$from has skep $built but $program $said: build all programs again"
done
seconds=$(date +%s)
if [[ "$built" =~ \+([0-9]{8})\.(..)(..)(..)\. ]]; then
    seconds=$(date -u -d "${BASH_REMATCH[1]} ${BASH_REMATCH[2]}:${BASH_REMATCH[3]}:${BASH_REMATCH[4]}" +%s)
fi
: "${version:=$built}"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/skep"
cp -r deploy/debian "$work/skep"
cd "$work/skep"
maintainer=$(sed -n 's/^Maintainer: //p' debian/control)
if [ -n "${DEBEMAIL:-}" ]; then
    maintainer="${DEBFULLNAME:-$DEBEMAIL} <$DEBEMAIL>"
    MAINTAINER=$maintainer awk '/^Maintainer: / { $0 = "Maintainer: " ENVIRON["MAINTAINER"] } 1' "$root/deploy/debian/control" >debian/control
fi
# skep cluster upgrade reads this field, and refuses packages that are older than the cluster's version.
latest=$(sed -n 's/^enum {.* VERSION_LATEST = \([0-9]*\) };$/\1/p' "$root/proto/version.h")
sed -i "/^Package: /a XB-Skep-Cluster-Version: ${latest:?}" debian/control
cat >debian/changelog <<END
skep ($version) unstable; urgency=medium

  * Version $version.

 -- $maintainer  $(date -u -R -d "@$seconds")
END
printf %s "$version" >debian/version
truncate --size 48 debian/version

if ! SKEP_BUILD=$from DEB_RULES_REQUIRES_ROOT=no debian/rules binary >"$work/log" 2>&1; then
    tail -n 30 "$work/log" >&2
    fail "debhelper failed"
fi

mkdir -p "$out"
# Earlier versions stay in the repository, for a rollback and for pools, but where no pattern for this version matches them.
for file in "$out"/{skep,skep-scheduler,skep-agent,libskep-runner-dev}_*.deb; do
    [ -e "$file" ] || continue
    earlier=$out/earlier/$(dpkg-deb --field "$file" Version)
    mkdir -p "$earlier"
    mv "$file" "$earlier"
done
rm -rf "${out:?}/earlier/$version"
mv "$work"/*.deb "$out"
# The packages can be installed as files where gpg or a home directory is missing.
if ! "$root/deploy/apt-repository.sh" "$out" ${key:+"$key"}; then
    rm -f "$out"/{InRelease,Packages}
    [ -z "$key" ] || exit 1
    echo "build-packages: warning: $out has the packages, but is not an apt repository" >&2
fi
ls "$out"/*skep*_"$version"_*.deb
