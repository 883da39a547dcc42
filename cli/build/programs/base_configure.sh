#!/bin/sh
# Installs the packages that base_fetch.sh has extracted. Runs as a build step in that root, without a network.
set -eu
export DEBIAN_FRONTEND=noninteractive DEBCONF_NONINTERACTIVE_SEEN=true
cd /var/cache/apt/archives
trap '[ $? = 0 ] || tail -n 40 /var/log/base.log' EXIT
chmod 1777 /tmp /var/tmp
chmod 700 /root
mkdir -p /var/lib/dpkg
: >>/var/lib/dpkg/status
printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
chmod 755 /usr/sbin/policy-rc.d
cat >/etc/dpkg/dpkg.cfg.d/skep <<'END'
force-unsafe-io
path-exclude=/usr/share/doc/*
path-include=/usr/share/doc/*/copyright
path-exclude=/usr/share/man/man*/*
path-exclude=/usr/share/locale/*/*
END
cat >/etc/apt/apt.conf.d/skep <<'END'
Acquire::Languages "none";
Dir::Cache::pkgcache "";
Dir::Cache::srcpkgcache "";
APT::Keep-Downloaded-Packages "false";
END
printf '[global]\nbreak-system-packages = true\nroot-user-action = ignore\n' >/etc/pip.conf

# The excluded files are in the layer below already, and would take their space twice.
register() {
    dpkg --force-depends --force-confnew '--path-exclude=/usr/share/*' '--path-exclude=/usr/lib/*' '--path-exclude=/lib/*' "$@" >>/var/log/base.log 2>&1
}

ln -s mawk /usr/bin/awk
for name in base-passwd base-files dpkg libc6; do
    register --install "$name"_*.deb
    rm "$name"_*.deb
done
register --unpack ./*.deb
register --configure --pending
update-alternatives --force --auto awk
rm ./*.deb /var/log/base.log
