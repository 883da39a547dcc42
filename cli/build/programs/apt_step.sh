#!/bin/sh
# Runs apt in a build step, and leaves neither its downloads nor its settings in the image.
#
#     apt_step.sh resolve PACKAGES     prints NAME=VERSION of each package to install; ?python3 stands for python3 if the image has none
#     apt_step.sh check PINS           exits with 65 if the mirrors answer, but these versions cannot be installed
#     apt_step.sh install PACKAGES     install-with-user also names user 1000
set -eu
action=$1
set -f
# shellcheck disable=SC2086 # One argument has all packages.
set -- $2
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8 PATH="/usr/sbin:/usr/bin:/sbin:/bin:$PATH"
command -v apt-get >/dev/null || { echo 'the image has no apt-get; use an image of Debian or Ubuntu' >&2 && exit 1; }
work=$(mktemp -d /tmp/skep-apt.XXXXXX)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/lists/partial" "$work/archives/partial"
: >"$work/apt.conf"

apt() {
    apt-get -q -y --no-install-recommends -c "$work/apt.conf" -o "Dir::State::lists=$work/lists" -o "Dir::Cache=$work" -o Dir::Cache::pkgcache=packages \
        -o "Dir::Log=$work" -o APT::Sandbox::User=root -o Acquire::Retries=2 -o Acquire::Languages=none -o Dpkg::Use-Pty=0 \
        -o APT::Update::Error-Mode=any -o Dpkg::Options::=--force-confold "$@" </dev/null
}

# The image's sources name these mirrors without their logins.
for url in "${DEBIAN_MIRROR:-}" "${DEBIAN_SECURITY_MIRROR:-}"; do
    printf '%s\n' "$url" | perl -ne 'print "machine $1$4 login $2 password $3\n" =~ s/%(\w\w)/chr hex $1/ger if m,^(\w+://)([^:/]*):([^/]*)@([^/\s]*),'
done >"$work/auth.conf"
[ ! -s "$work/auth.conf" ] || echo "Dir::Etc::netrc \"$work/auth.conf\";" >"$work/apt.conf"

proxy=${SKEP_APT_PROXY:-}
if [ -n "$proxy" ] && [ -z "${http_proxy:-}" ] && apt -q -o "Acquire::http::Proxy=$proxy" -o Acquire::http::Timeout=20 update >&2; then
    export http_proxy="$proxy"
else
    apt -q update >&2
fi

case $action in
resolve)
    for package; do
        shift
        case $package in
        '?python3') command -v python3 >/dev/null || set -- "$@" python3 ;;
        *) set -- "$@" "$package" ;;
        esac
    done
    apt --simulate --reinstall install -- "$@" >"$work/plan" || { cat "$work/plan" >&2 && exit 1; }
    sed -n 's/^Inst \([^ ]*\) [^(]*(\([^ ]*\) .*/\1=\2/p' "$work/plan" | sort -u
    ;;
check)
    apt --simulate install -- "$@" >/dev/null 2>&1 || exit 65
    ;;
install*)
    if [ ! -e /usr/sbin/policy-rc.d ]; then # No package may start its service.
        trap 'rm -rf "$work" /usr/sbin/policy-rc.d' EXIT
        printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
        chmod 755 /usr/sbin/policy-rc.d
    fi
    apt install -- "$@"
    if [ "$action" = install-with-user ]; then
        echo cell:x:1000:1000:cell:/tmp:/bin/sh >>/etc/passwd
        echo cell:x:1000: >>/etc/group
    fi
    ;;
esac
