# shellcheck shell=bash
# The release archive of the cross build starts a cluster that answers a call.
cross_build_product
archive=$(deploy/build-archive.py --from build/arm64 build/arm64/archives)
[[ $archive == *-linux-aarch64.tar.gz ]]
# shellcheck disable=SC2016 # for the shell inside
emulate bash -xeuo pipefail -c '
    tar -x -f "$1" -C /tmp
    cd /tmp
    PATH=/tmp/skep/bin:/usr/sbin:/usr/bin
    grep -x "Architecture: aarch64" skep/RELEASE
    grep -qF arch=arm64 skep/sbom.cdx.json
    skep/lib/skep/uv --version
    skep/lib/skep/mkfs.erofs --quiet licenses.erofs skep/licenses
    skep dev --detach --data /tmp/dev
    skep deploy skep/share/skep/examples/hello
    test "$(skep call hello --data Ada)" = "hello, Ada"
    skep dev stop --data /tmp/dev
' archive "$archive"
rm -r build/arm64/archives
