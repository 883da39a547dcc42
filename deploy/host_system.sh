# shellcheck shell=bash
# What the scripts need to know about this machine's distribution; to be sourced.

# os_field NAME: a value of os-release, or nothing. A test names another file.
os_field() {
    sed -n "s/^$1=\"\{0,1\}\([^\"]*\)\"\{0,1\}\$/\1/p" "${SKEP_OS_RELEASE:-/etc/os-release}" 2>/dev/null || true
}

# Debian's name for this machine's architecture. Fails where Skep does not run.
host_architecture() {
    case "$(uname -m)" in
    x86_64) echo amd64 ;;
    aarch64) echo arm64 ;;
    *) return 1 ;;
    esac
}

# Whether the machine's own libraries can build Skep. Other systems build in deploy/debian-tree.sh.
builds_natively() {
    [[ "$(os_field ID) $(os_field VERSION_ID)" =~ ^debian\ 1[23]$ ]]
}

# Where deploy/install-toolchain.sh puts the tools that this machine lacks.
toolchain=${SKEP_DEPS_CACHE:-/var/cache}/skep-toolchain

# Lets this shell find those tools, also the ones that are installed later.
use_toolchain() {
    [[ $PATH == "$toolchain/bin:"* ]] || export PATH=$toolchain/bin:$PATH
}

# host_has NEED: a program or a shared library.
host_has() {
    local PATH=$PATH:/usr/sbin:/sbin
    case "$1" in
    lib*.so.*) [[ $(ldconfig -p) =~ $'\t'"$1 (libc6,"(x86-64|AArch64) ]] ;;
    python-3.10) compgen -G '/usr/bin/python3.[1-9][0-9]' >/dev/null ;; # or later, where functions look for it
    certificates) [ -n "$(host_certificates)" ] ;;
    *) command -v "$1" >/dev/null ;;
    esac
}

# The file with the certificate authorities that this machine trusts.
host_certificates() {
    local file
    for file in "${SSL_CERT_FILE:-}" /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt /etc/ssl/ca-bundle.pem; do
        [ ! -s "$file" ] || { echo "$file" && break; }
    done
}

# host_package MANAGER NEED: the name by which the package manager finds it.
host_package() {
    case "$1 $2" in
    "apt-get libssl.so.3") echo libssl3 ;;
    "apt-get libcurl.so.4") echo libcurl4 ;;
    "apt-get libarchive.so.13") echo libarchive13 ;;
    "apt-get libnftables.so.1") echo libnftables1 ;;
    "apt-get python-3.10") echo python3 ;;
    "pacman libssl.so.3") echo openssl ;;
    "pacman libcurl.so.4") echo curl ;;
    "pacman libarchive.so.13") echo libarchive ;;
    "pacman libnftables.so.1") echo nftables ;;
    "pacman python"*) echo python ;;
    "pacman gpgv") echo gnupg ;;
    "dnf python-3.10") [ -e /usr/bin/python3.9 ] && echo python3.11 || echo python3 ;; # Enterprise Linux 9, Amazon Linux 2023
    "zypper python-3.10") echo python311 ;;
    "dnf gpgv" | "zypper gpgv") echo /usr/bin/gpgv ;;
    *" lib"*) echo "$2()(64bit)" ;;
    *" mkfs.ext4") echo e2fsprogs ;;
    *" certificates") echo ca-certificates ;;
    *) echo "$2" ;;
    esac
}

# host_install NEED...: installs what is missing, with sudo. Fails if something is still missing afterwards.
host_install() {
    local need manager as_root=() install=()
    [ "$(id -u)" -eq 0 ] || as_root=(sudo)
    for need; do
        ! host_has "$need" || continue
        if [ "${#install[@]}" -eq 0 ]; then
            for manager in apt-get dnf zypper pacman ""; do
                ! command -v "$manager" >/dev/null || break
            done
            case "$manager" in
            apt-get)
                install=(env DEBIAN_FRONTEND=noninteractive apt-get -y -q -o DPkg::Lock::Timeout=120 install --no-install-recommends)
                "${as_root[@]}" apt-get -q update </dev/null >&2 || true # One broken source does not spoil the others.
                ;;
            dnf) install=(dnf -y install) ;;
            zypper) install=(zypper --non-interactive install) ;;
            pacman) install=(pacman -S --needed --noconfirm) ;;
            *) install=(false) as_root=() ;;
            esac
        fi
        "${as_root[@]}" "${install[@]}" "$(host_package "$manager" "$need")" </dev/null >&2 || true
        host_has "$need" || {
            echo "This machine lacks $need, and ${manager:-this script} could not install it." >&2
            return 1
        }
    done
}
