#!/usr/bin/env bash
# Makes the Debian packages skep, skep-scheduler, skep-agent and libskep-runner-dev. Those made on Debian 12 install on 12 and 13.
#
#     deploy/build-packages.sh [DIR]            installs what is needed, builds, and puts them into DIR (build/packages)
#     deploy/build-packages.sh --no-build [DIR] packs build/release as it is
#
# DEBFULLNAME and DEBEMAIL name the packages' maintainer. Only missing tools need root, and sudo is asked for them.
set -euo pipefail
umask 022

build=true
if [ "${1:-}" = --no-build ]; then
    build=false
    shift
fi
if [ "$#" -gt 1 ] || [[ "${1:-}" == -* ]]; then
    echo "usage: deploy/build-packages.sh [--no-build] [DIR]" >&2
    exit 2
fi
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
out=$(realpath -m "${1:-$root/build/packages}")
cd "$root"

if $build; then
    deploy/install-deps.sh --packages
    cmake --preset release
    cmake --build --preset release --target {agent,cli,common,deploy,proto,scheduler,simulations}/all
elif [ ! -x build/release/bin/skep ]; then
    echo "build-packages: $root/build/release has no programs: run this without --no-build" >&2
    exit 1
fi

# The commit's time is part of the version, so that apt takes a later commit for an upgrade.
version=$(sed -n 's/^CMAKE_PROJECT_VERSION:STATIC=//p' build/release/CMakeCache.txt)
if [ -e .git ] && commit=$(git log -1 --format='%ct %h'); then
    read -r seconds commit <<<"$commit"
    version+=+$(date -u -d "@$seconds" +%Y%m%d.%H%M%S).$commit
else
    seconds=$(date +%s)
fi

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
cat >debian/changelog <<END
skep ($version) unstable; urgency=medium

  * Version $version.

 -- $maintainer  $(date -u -R -d "@$seconds")
END

if ! SKEP_BUILD=$root/build/release DEB_RULES_REQUIRES_ROOT=no debian/rules binary >"$work/log" 2>&1; then
    tail -n 30 "$work/log" >&2
    echo "build-packages: debhelper failed" >&2
    exit 1
fi

mkdir -p "$out"
# Those of an earlier version would be matched by the same patterns.
rm -f "$out"/{skep,skep-scheduler,skep-agent,libskep-runner-dev}_*.deb
mv "$work"/*.deb "$out"
ls "$out"/*skep*_"$version"_*.deb
