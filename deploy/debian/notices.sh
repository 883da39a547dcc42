#!/usr/bin/env bash
# Gives a package the notices of the Debian packages whose code its programs contain, and their versions for Built-Using.
#   debian/notices.sh PACKAGE INSIDE...
set -euo pipefail
package=$1
shift
folder=debian/$package/usr/share/doc/$package/licenses
mkdir -p "$folder"
used=()
for inside in "$@"; do
    if [ "$inside" = libraft-dev ] && [ -d /var/cache/skep-raft ]; then
        # Debian 12's, unpacked by deploy/install-deps.sh: dpkg does not know it.
        docs=/var/cache/skep-raft/usr/share/doc/$inside
        source=raft
        version=$(zcat "$docs/changelog.Debian.gz" | sed -nE '1s/.*\((.*)\).*/\1/p')
    else
        docs=/usr/share/doc/$inside
        # shellcheck disable=SC2016 # dpkg-query fills them in
        known=$(dpkg-query -W -f '${source:Package} ${source:Version}\n' "$inside")
        read -r source version <<<"$known"
    fi
    cp "$docs/copyright" "$folder/$source"
    used+=("$source (= $version)")
done
# The notices only point to these.
cp /usr/share/common-licenses/{GPL-2,GPL-3,LGPL-2.1,LGPL-3} "$folder"
(IFS=, && echo "skep:Built-Using=${used[*]}") >>"debian/$package.substvars"
