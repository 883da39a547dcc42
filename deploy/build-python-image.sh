#!/usr/bin/env bash
# Makes a root file system with Python 3 and what it needs, from Debian packages alone, as a directory for skep image import.
#   deploy/build-python-image.sh OUT               downloads the packages with apt-get
#   deploy/build-python-image.sh --installed OUT   takes the files that this machine has of the same packages
# More packages can be named after OUT: deploy/build-python-image.sh OUT python3-numpy
#
# Nothing of the packages is configured: they are unpacked, and their alternatives are linked. For packages that need their
# maintainer scripts, use packages.debian in skep.yaml instead (docs/guides/packages.md).
set -euo pipefail

fail() {
    echo "build-python-image: $*" >&2
    exit 1
}

installed=false
if [ "${1:-}" = --installed ]; then
    installed=true
    shift
fi
[ $# -ge 1 ] || fail "usage: deploy/build-python-image.sh [--installed] OUT [PACKAGE...]"
out=$1
shift
wanted=(python3-minimal libpython3-stdlib python3 base-files netbase tzdata ca-certificates dash coreutils "$@")
[ ! -e "$out" ] || fail "$out already exists"

# All that the packages depend on, with one provider for each choice: apt's for an empty system.
closure_downloaded() {
    apt-get --simulate --no-install-recommends -o Dir::State::status=/dev/null install "${wanted[@]}" | awk '$1 == "Inst" { print $2 }'
}

# The same among the installed packages: the first choice that is installed, or a package that provides it.
closure_installed() {
    dpkg-query -W -f '${db:Status-Abbrev}\t${Package}\t${Provides}\t${Pre-Depends},${Depends}\n' | sed -E 's/\([^)]*\)|:any| //g' |
        awk -F '\t' -v wanted="${wanted[*]}" '
            function take(choices,    names, count, i, name, needs) {
                count = split(choices, names, "|")
                for (i = 1; i <= count && name == ""; i++) name = (names[i] in depends) ? names[i] : provider[names[i]]
                if (name == "" || name in taken) return name != ""
                taken[name]
                print name
                count = split(depends[name], needs, ",")
                for (i = 1; i <= count; i++) take(needs[i])
                return 1
            }
            $1 ~ /^.i/ {
                depends[$2] = $4
                count = split($3, names, ",")
                for (i = 1; i <= count; i++) if (provider[names[i]] == "") provider[names[i]] = $2
            }
            END {
                count = split(wanted, names, " ")
                for (i = 1; i <= count; i++) if (!take(names[i])) print "build-python-image: " names[i] " is not installed" >"/dev/stderr"
            }'
}

# What maintainer scripts of these would do is not needed to run programs; perl and debconf are there for such scripts alone.
left_out() {
    grep -vxE 'perl(-base|-modules-.*)?|libperl.*|debconf(-2.0)?|cdebconf|dpkg|debianutils|media-types|openssl|apt|adduser|passwd|login|tar|.*-dbg'
}

packages=$(if $installed; then closure_installed; else closure_downloaded; fi | sort -u | left_out) ||
    fail "cannot resolve the packages: ${wanted[*]}"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$out"

# Debian 12 has /bin, /sbin and /lib in /usr, with links at the old places.
mkdir -p "$out/usr/bin" "$out/usr/sbin" "$out/usr/lib" "$out/usr/lib64"
for name in bin sbin lib lib64; do
    ln -s "usr/$name" "$out/$name"
done

# The same files again: one list, one archive.
copy_installed() {
    # shellcheck disable=SC2046,SC2086 # lists of names
    dpkg-query --listfiles $(dpkg-query -W -f '${db:Status-Abbrev} ${binary:Package}\n' $packages 2>/dev/null |
        sed -n 's/^ii  *//p') |
        sed -nE 's,^/(bin|sbin|lib|lib64)/,/usr/\1/,; s,^/([^/].*),\1,p' |
        grep -vE '^(bin|sbin|lib|lib64)$|^usr/share/(doc|man|locale|lintian)(/|$)' | sort -u >"$work/list"
    tar -c -C / --no-recursion --ignore-failed-read -T "$work/list" 2>"$work/missing" | tar -x -C "$out" --keep-directory-symlink
    for package in $packages; do
        cat "/var/lib/dpkg/info/$package"{,:*}.postinst 2>/dev/null || true
    done >"$work/scripts"
}

unpack_downloaded() {
    # shellcheck disable=SC2086 # a list of names
    (cd "$work" && chmod 755 . && apt-get download -o APT::Sandbox::User=root -qq $packages)
    for deb in "$work"/*.deb; do
        # Paths of some packages begin with /lib or /bin: --keep-directory-symlink puts them where the links point.
        dpkg-deb --fsys-tarfile "$deb" | tar -x -C "$out" --keep-directory-symlink \
            --exclude='./usr/share/doc/*' --exclude='./usr/share/man/*' --exclude='./usr/share/locale/*'
        dpkg-deb --info "$deb" postinst >>"$work/scripts" 2>/dev/null || true
    done
}

# Programs find libraries such as BLAS by links that maintainer scripts install. Only commands without shell syntax are repeated.
link_alternatives() {
    mkdir -p "$out/etc/alternatives" "$out/var/lib/dpkg/alternatives"
    sed -e ':a' -e '/\\$/{N;s/\\\n//;ba}' "$work/scripts" |
        sed -nE 's,^\s*update-alternatives\s+(--quiet\s+)?(--install\s[-+./_[:alnum:][:space:]]*)$,\2,p' |
        while read -r -a words; do
            update-alternatives --root "$(realpath "$out")" --log /dev/null --quiet "${words[@]}" 2>/dev/null || true
        done
}

if $installed; then
    copy_installed
else
    unpack_downloaded
fi
link_alternatives

mkdir -p "$out/etc" "$out/tmp" "$out/proc" "$out/dev" "$out/app" "$out/opt/skep"
printf 'root:x:0:0:root:/root:/bin/sh\ncell:x:1000:1000:cell:/tmp:/bin/sh\n' >"$out/etc/passwd"
printf 'root:x:0:\ncell:x:1000:\n' >"$out/etc/group"
printf '127.0.0.1 localhost\n::1 localhost\n' >"$out/etc/hosts"
ldconfig -r "$out" 2>/dev/null || /sbin/ldconfig -r "$out"
# The authorities, as update-ca-certificates would join them.
if [ -d "$out/usr/share/ca-certificates/mozilla" ]; then
    mkdir -p "$out/etc/ssl/certs"
    LC_ALL=C cat "$out"/usr/share/ca-certificates/mozilla/*.crt >"$out/etc/ssl/certs/ca-certificates.crt"
fi
[ -x "$out/usr/bin/python3" ] || fail "python3 is not among the files; see above"
# Nobody can write into an image: bytecode must be there, the same whenever it is made. Some files of packages do not compile.
find "$out/usr/lib" -name __pycache__ -prune -exec rm -rf {} +
for folder in "$out"/usr/lib/python3*; do
    "$out/usr/bin/python3" -I -S -B -W ignore -m compileall -qq -j 0 --invalidation-mode unchecked-hash -d "${folder#"$out"}" "$folder" || true
done
[ -n "$(find "$out/usr/lib" -name 'os.*.pyc' -print -quit)" ] || fail "the image's Python does not run on this machine, so it has no bytecode"
echo "$out: $(du -sm "$out" | cut -f1) MiB; skep image import python $out"
