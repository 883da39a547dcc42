#!/usr/bin/env python3
"""Debian hosts with systemd as process 1, sshd and sudo, booted by systemd-nspawn on a bridge that leads nowhere.

    sudo tests/hosts/machines.py up SITE HOST...    boots hosts, which run until `down`
    sudo tests/hosts/machines.py run SITE COMMAND   runs a command on the operator's workstation, where `ssh HOST` works
    sudo tests/hosts/machines.py reboot SITE HOST
    sudo tests/hosts/machines.py power-off SITE HOST
    sudo tests/hosts/machines.py down SITE

A site has its own mount, network and process namespaces, and its disks are overlays in memory, so it leaves only cgroups for `close` to remove.
The workstation is this machine as seen from these namespaces: it has the machine's files, but the site's /etc/hosts and ssh configuration.
"""
import contextlib
import ctypes
import glob
import os
import shlex
import signal
import subprocess
import sys

SOURCE = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, f"{SOURCE}/tests/lib")

from cluster import wait_for  # noqa: E402

PACKAGES = ["systemd", "systemd-sysv", "dbus", "openssh-server", "sudo", "cloud-init", "curl", "iproute2", "nftables", "procps", "needrestart"]
SITES = "/run/skep-sites"
MEMORY = "/run/site"  # The site has a tmpfs of its own on /run.
SUBNET = "10.77.0"
WORKSTATION = f"{SUBNET}.1"
DEADLINE_S = 180
CLONE_NEWNET = 0x40000000
LOOP_DEVICES = "c /dev/loop-control 600 - - - 10:237\n" + "".join(f"b /dev/loop{n} 600 - - - 7:{n}\n" for n in range(256))
V1_CONTROLLERS = {"memory", "cpu", "cpuacct", "pids", "blkio"}

PREPARE = r"""
mount -t tmpfs -o mode=755 site /run
mkdir -p "$MEMORY/base"
cd "$MEMORY"
tar -x -f "$ARCHIVE" -C base

ip link set lo up
ip link add br0 address 02:00:00:00:00:01 type bridge
ip address add "$WORKSTATION/24" dev br0
ip link set br0 up
printf '127.0.0.1 localhost\n%s workstation\n' "$WORKSTATION" >hosts
mount --bind hosts /etc/hosts

ssh-keygen -q -t ed25519 -N '' -f user_key
rm base/etc/ssh/ssh_host_*
ssh-keygen -q -t ed25519 -N '' -f base/etc/ssh/ssh_host_ed25519_key
echo "* $(cat base/etc/ssh/ssh_host_ed25519_key.pub)" >known_hosts
printf '%s\n' 'User admin' "IdentityFile $MEMORY/user_key" 'IdentitiesOnly yes' 'IdentityAgent none' "UserKnownHostsFile $MEMORY/known_hosts" \
    'KexAlgorithms curve25519-sha256' 'ConnectTimeout 30' 'ServerAliveInterval 10' >ssh_config
mount --bind ssh_config /etc/ssh/ssh_config

chroot base useradd --create-home --shell /bin/bash --password '*' admin
chroot base install -d -o admin /home/admin/.ssh
cp user_key.pub base/home/admin/.ssh/authorized_keys
echo 'admin ALL=(ALL) NOPASSWD: ALL' >base/etc/sudoers.d/admin
systemctl --root base --quiet enable systemd-networkd
systemctl --root base --quiet mask apt-daily.timer apt-daily-upgrade.timer console-getty.service e2scrub_reap.service e2scrub_all.timer fstrim.timer
: >base/etc/machine-id
: >base/etc/resolv.conf
: >base/etc/apt/sources.list
rm base/etc/apt/apt.conf.d/99needrestart

# cloud-init runs only on a host that has a seed, and asks no metadata service.
touch base/etc/cloud/cloud-init.disabled
printf '%s\n' 'datasource_list: [NoCloud]' 'network: {config: disabled}' 'apt: {preserve_sources_list: true}' 'ssh_deletekeys: false' \
    'ssh_genkeytypes: [ed25519]' 'users: []' 'locale: false' 'resize_rootfs: false' 'growpart: {mode: "off"}' >base/etc/cloud/cloud.cfg.d/99_site.cfg
"""

# systemd-nspawn ends with 133 when its host reboots. It takes the layout of the host's cgroups from /sys/fs/cgroup, so that is made cgroup v2.
BOOT = r"""
mount --bind "$CGROUP_V2" /sys/fs/cgroup
export SYSTEMD_SECCOMP=0 SYSTEMD_NSPAWN_LOCK=0 SYSTEMD_NSPAWN_API_VFS_WRITABLE=network
status=133
while [ "$status" -eq 133 ]; do
    status=0
    mkdir "/sys/fs/cgroup/$GROUP"
    (
        echo 0 >"/sys/fs/cgroup/$GROUP/cgroup.procs"
        exec systemd-nspawn --boot --quiet --register=no --keep-unit --console=passive --link-journal=no --resolv-conf=off --timezone=off \
            --capability=all --drop-capability=CAP_SYS_TIME,CAP_SYS_MODULE,CAP_SYS_RAWIO --network-bridge=br0 "$@"
    ) || status=$?
    find "$DISK/cgroup" -mindepth 2 -type d -delete
    find "/sys/fs/cgroup/$GROUP" -type d -delete
done
"""


def write(path, text):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w") as file:
        file.write(text)


def read(path):
    with open(path) as file:
        return file.read()


def cgroup_mounts():
    """The mount point of cgroup v2, and those of the v1 controllers that agents use."""
    mounts = [line.split() for line in read("/proc/self/mounts").splitlines()]
    v2 = next(point for _, point, kind, *_ in mounts if kind == "cgroup2")
    return v2, [point for _, point, kind, options, *_ in mounts if kind == "cgroup" and V1_CONTROLLERS & set(options.split(","))]


class Site:
    def __init__(self, name):
        self.name = name
        self.record = f"{SITES}/{name}"
        self.cgroup = f"skep-site-{name}"
        self.children = []

    def open(self, detached=False, suite="bookworm", packages=PACKAGES):
        """Unless it is detached, the site ends with this process, however that ends."""
        archive = subprocess.run([f"{SOURCE}/tests/clean/root.sh", "--archive", suite, *packages], check=True, text=True, stdout=subprocess.PIPE).stdout
        first = subprocess.Popen(["unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc", "bash", "-c",
                                  "echo; sleep infinity & wait" if detached else "echo; read -r"], cwd="/",
                                 stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, start_new_session=True)
        self.children.append(first)
        if not first.stdout.readline():
            raise OSError("unshare cannot make the site's namespaces")
        pid = int(read(f"/proc/{first.pid}/task/{first.pid}/children"))
        write(self.record, f"{pid} {os.readlink(f'/proc/{pid}/ns/pid')}")
        self.run(["env", f"MEMORY={MEMORY}", f"ARCHIVE={archive.strip()}", f"WORKSTATION={WORKSTATION}", "bash", "-euc", PREPARE])

    def pid(self):
        """The first process of the site's namespaces; None once they have ended."""
        try:
            pid, namespace = read(self.record).split()
            return int(pid) if os.readlink(f"/proc/{pid}/ns/pid") == namespace else None
        except OSError:
            return None

    def path(self, path):
        """Where this process finds a file of the site's tmpfs."""
        return f"/proc/{self.pid()}/root{MEMORY}/{path}"

    @contextlib.contextmanager
    def network(self):
        """Sockets that this thread opens meanwhile are the workstation's."""
        def enter(namespace):
            if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET) != 0:
                raise OSError(ctypes.get_errno(), "setns")

        with open("/proc/thread-self/ns/net") as own, open(f"/proc/{self.pid()}/ns/net") as site:
            enter(site)
            try:
                yield
            finally:
                enter(own)

    def command(self, words, directory="/"):
        return ["nsenter", "--target", str(self.pid()), "--mount", "--net", "--pid", "env", "--chdir", directory, *words]

    def run(self, words, check=True, **options):
        """Runs a command on the workstation."""
        options = {"timeout": DEADLINE_S, **({} if "input" in options else {"stdin": subprocess.DEVNULL}), **options}
        done = subprocess.run(self.command(words, options.pop("cwd", "/")), text=True, capture_output=True, **options)
        if check and done.returncode != 0:
            raise AssertionError(f"{shlex.join(words)} exited with {done.returncode}:\n{done.stdout}{done.stderr}")
        return done

    def start(self, words):
        """Starts a server on the workstation, which ends with the site."""
        quiet = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.DEVNULL)
        self.children.append(subprocess.Popen(self.command(words), start_new_session=True, **quiet))

    def ssh(self, host, script, **options):
        """Runs a shell script as root on a host."""
        return self.run(["ssh", "-o", "BatchMode=yes", host, f"sudo bash -euo pipefail -c {shlex.quote(script)}"], **options)

    def boot(self, host, user_data=None):
        """Starts a new host; `wait_booted` waits for it. cloud-init applies the user data."""
        address = f"{SUBNET}.{9 + len(read(self.path('hosts')).splitlines())}"
        with open(self.path("hosts"), "a") as file:
            file.write(f"{address} {host}\n")
        disk = f"{MEMORY}/{host}"
        self.run(["sh", "-ec", f"mkdir {disk} {disk}/upper {disk}/scratch {disk}/root {disk}/cgroup; "
                               f"mount -t overlay -o lowerdir={MEMORY}/base,upperdir={disk}/upper,workdir={disk}/scratch disk {disk}/root"])
        root = self.path(f"{host}/root")
        write(f"{root}/etc/hostname", f"{host}\n")
        # A new network namespace inherits these settings from this machine, where Docker or an agent may have turned them on.
        write(f"{root}/etc/sysctl.d/10-site.conf", "net.ipv4.ip_forward = 0\nnet.ipv4.conf.*.forwarding = 0\n")
        write(f"{root}/etc/systemd/network/10-site.network",
              f"[Match]\nName=host0\n[Network]\nAddress={address}/24\nGateway={WORKSTATION}\nLinkLocalAddressing=no\nIPv6AcceptRA=no\n")
        options = self._delegate_cgroups(host)
        write(f"{root}/etc/tmpfiles.d/loop.conf", LOOP_DEVICES)  # An agent needs them for its encrypted filesystem.
        options.append("--bind=/sys/fs/ext4")  # The host's own /sys is read-only.
        if user_data is not None:
            os.unlink(f"{root}/etc/cloud/cloud-init.disabled")
            write(f"{root}/var/lib/cloud/seed/nocloud/meta-data", f"instance-id: {host}\nlocal-hostname: {host}\n")
            write(f"{root}/var/lib/cloud/seed/nocloud/user-data", user_data)
        with open(self.path(f"{host}/nspawn.log"), "w") as log:
            words = ["unshare", "--mount", "env", f"CGROUP_V2={cgroup_mounts()[0]}", f"GROUP={self.cgroup}/{host}", f"DISK={disk}", "bash", "-euc", BOOT, "-",
                     f"--machine={host}", f"--directory={disk}/root", f"--bind-ro={MEMORY}/hosts:/etc/hosts", *options]
            self.children.append(subprocess.Popen(self.command(words), stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True))

    def _delegate_cgroups(self, host):
        """Returns the options that give a host those controllers that this machine has in v1 hierarchies. The others come with cgroup v2."""
        v2, v1 = cgroup_mounts()
        os.makedirs(f"{v2}/{self.cgroup}", exist_ok=True)
        for parent in v2, f"{v2}/{self.cgroup}":
            for controller in {"memory", "cpu", "pids", "io"} & set(read(f"{parent}/cgroup.controllers").split()):
                write(f"{parent}/cgroup.subtree_control", f"+{controller}")
        options = []
        for point in v1:
            name = os.path.basename(point)
            os.makedirs(f"{point}/{self.cgroup}/{host}")
            self.run(["mount", "--mkdir", "--bind", f"{point}/{self.cgroup}/{host}", f"{MEMORY}/{host}/cgroup/{name}"])
            options.append(f"--bind={MEMORY}/{host}/cgroup/{name}:/run/cgroup/{name}")
        return options

    def boot_id(self, host):
        """Empty until the host has booted."""
        done = self.ssh(host, "[[ $(systemctl is-system-running) =~ running|degraded ]] && cat /proc/sys/kernel/random/boot_id", check=False)
        return done.stdout.strip() if done.returncode == 0 else ""

    def wait_booted(self, host):
        try:
            return wait_for(lambda: self.boot_id(host), f"{host} has booted", DEADLINE_S, 0.3)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{read(self.path(f'{host}/nspawn.log'))}") from None

    def reboot(self, host):
        before = self.wait_booted(host)
        self.ssh(host, "systemctl reboot", check=False)  # The connection may end first.
        wait_for(lambda: self.boot_id(host) not in ("", before), f"{host} has rebooted", DEADLINE_S, 0.3)

    def power_off(self, host):
        """Ends all of a host's processes, and tells none of their peers."""
        self.run(["ip", "link", "set", f"vb-{host}", "down"])
        write(f"{cgroup_mounts()[0]}/{self.cgroup}/{host}/cgroup.kill", "1")

    def address(self, host):
        return next(line.split()[0] for line in read(self.path("hosts")).splitlines() if line.split()[1] == host)

    def move(self, host):
        """Gives a running host another address, as DHCP would, and returns it. The host's name follows."""
        old = self.address(host)
        new = f"{SUBNET}.{int(old.rpartition('.')[2]) + 100}"
        self.ssh(host, f"sed -i 's|={old}/|={new}/|' /etc/systemd/network/10-site.network; "
                       "systemd-run --on-active=1 --timer-property=AccuracySec=1ms networkctl reload")
        write(self.path("hosts"), read(self.path("hosts")).replace(f"{old} ", f"{new} "))
        self.wait_booted(host)
        return new

    def close(self):
        if pid := self.pid():
            os.kill(pid, signal.SIGKILL)  # The kernel ends all other processes of its namespace.
        for child in reversed(self.children):
            child.communicate()
        self.children = []
        wait_for(self._remove_cgroups, "the site's cgroups are empty")
        with contextlib.suppress(OSError):  # It was never opened, or there are other sites.
            os.unlink(self.record)
            os.rmdir(SITES)

    def _remove_cgroups(self):
        v2, v1 = cgroup_mounts()
        try:
            for point in v2, *v1:
                for group in sorted(glob.glob(f"{point}/{self.cgroup}/**/", recursive=True), reverse=True):
                    if os.path.isdir(group):
                        os.rmdir(group)
        except OSError:
            return False
        return True


def main(action="", name="", *words):
    site = Site(name)
    if action == "up" and words:
        if not site.pid():
            site.close()
            site.open(detached=True)
        for host in words:
            site.boot(host)
        for host in words:
            site.wait_booted(host)
    elif action == "run" and words:
        if not site.pid():
            sys.exit(f"the site {name} is not up")
        os.execvp("nsenter", site.command(words, os.getcwd()))
    elif action == "reboot" and len(words) == 1:
        site.reboot(words[0])
    elif action == "power-off" and len(words) == 1:
        site.power_off(words[0])
    elif action == "down" and name:
        site.close()
    else:
        sys.exit(__doc__)


if __name__ == "__main__":
    main(*sys.argv[1:])
