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
    name=${inside#lib} name=${name#node-} name=${name%-dev}
    docs=/var/cache/skep-$name/usr/share/doc/$inside
    if [ -d "$docs" ]; then
        # Unpacked by deploy/install-deps.sh: dpkg does not know it.
        known=$(zcat "$docs/changelog.Debian.gz" | sed -nE '1s/ \((.*)\).*/ \1/p')
    else
        docs=/usr/share/doc/$inside
        # shellcheck disable=SC2016 # dpkg-query fills them in
        known=$(dpkg-query -W -f '${source:Package} ${source:Version}\n' "$inside")
    fi
    read -r source version <<<"$known"
    cp "$docs/copyright" "$folder/$inside"
    used+=("$source (= $version)")
done
# The notices only point to these.
cp /usr/share/common-licenses/{GPL-2,GPL-3,LGPL-2.1,LGPL-3} "$folder"
(IFS=, && echo "skep:Built-Using=${used[*]}") >>"debian/$package.substvars"
