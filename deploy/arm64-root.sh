#!/usr/bin/env bash
# Unpacks Debian's arm64 packages into a new directory that serves as a sysroot and as the root of an emulated machine.
# No package's script runs, so this script does the part of their work that the tests need. deploy/install-deps.sh --arm64 calls it.
#
#     deploy/arm64-root.sh DIRECTORY PACKAGE.deb...
set -euo pipefail
root=$1
shift

mkdir -p "$root"/usr/{bin,sbin,lib} "$root/var/lib/dpkg/info"
for name in bin sbin lib; do
    ln -s "usr/$name" "$root/$name"
done
# dpkg's records let deploy/build-archive.py name the package of each library.
for file; do
    name=$(dpkg-deb --field "$file" Package)
    [ "$(dpkg-deb --field "$file" Multi-Arch)" != same ] || name+=:arm64
    dpkg-deb --fsys-tarfile "$file" |
        tar --extract --verbose --touch --keep-directory-symlink --directory "$root" --exclude ./usr/share/locale --exclude ./usr/share/man |
        sed 's|^\./$|/.|; s|^\./|/|; s|/$||' >"$root/var/lib/dpkg/info/$name.list"
    printf 'Status: install ok installed\n%s\n\n' "$(dpkg-deb --field "$file")" >>"$root/var/lib/dpkg/status"
done
echo 1 >"$root/var/lib/dpkg/info/format"

# An absolute link would lead the cross linker to this machine's files.
find "$root/usr/lib/aarch64-linux-gnu" -maxdepth 1 -type l -lname '/*' | while read -r link; do
    ln -sfr "$root$(readlink "$link")" "$link"
done
cp "$root/usr/share/base-passwd/passwd.master" "$root/etc/passwd"
cp "$root/usr/share/base-passwd/group.master" "$root/etc/group"
echo '127.0.0.1 localhost' >"$root/etc/hosts"
cat "$root"/usr/share/ca-certificates/mozilla/*.crt >"$root/etc/ssl/certs/ca-certificates.crt"
ln -s mawk "$root/usr/bin/awk"
qemu-aarch64 "$root/usr/sbin/ldconfig" -r "$root"
# The bytecode is the same on both architectures. Without it, each start of Python takes seconds under emulation.
/usr/bin/python3 -m compileall -q -s "$root" -p / "$root"/usr/lib/python3*
