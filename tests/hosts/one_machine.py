"""Types docs/operate/one-machine.md on two hosts with systemd (machines.py): the cluster's machine, and a colleague's laptop with only Python and pip.

usage: one_machine.py BUILD_DIR

Neither host has ssh or openssl, or knows the other's name.
"""
import os
import re
import select
import shutil
import subprocess
import sys

import lifecycle
from lifecycle import LONG_COMMAND_S, check
from machines import SOURCE, SUBNET, WORKSTATION, read

import transcripts

PAGE = read(f"{SOURCE}/docs/operate/one-machine.md").replace("192.168.1.20", f"{SUBNET}.11")
PIP = "/usr/lib/python3/dist-packages/pip"
# The ssh session that runs this stays open. An app in one file has egress, which needs a resolver's address, though none answers there.
# Any user may add a name to the hosts file.
STRIP = rf"""
systemctl disable --quiet --now ssh
rm /usr/sbin/sshd /usr/bin/ssh /usr/bin/openssl
printf '127.0.0.1 localhost\n127.0.1.1 %s\n' "$(hostname)" >/run/hosts
chmod 666 /run/hosts
mount --bind /run/hosts /etc/hosts
echo "nameserver {WORKSTATION}" >/etc/resolv.conf
"""
VOLUMES = "/var/lib/skep/volumes"
DONE = re.compile(rb"(.*)\nexit code (\d+) of the command\n", re.S)


class Terminal:
    """A user's shell."""

    def __init__(self, test, home, command, **options):
        self.test, self.home = test, home
        self.shell = test.cleanups.enter_context(subprocess.Popen(command, bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, **options))
        test.cleanups.callback(self.shell.kill)

    @classmethod
    def on_workstation(cls, test):
        return cls(test, test.home, test.site.command(["bash"], test.home), env=test.environ)

    @classmethod
    def on_host(cls, test, host, user, is_alone=True):
        """A host that is alone loses ssh, openssl and the other hosts' names."""
        terminal = cls(test, test.site.path(f"{host}/root/home/{user}"), test.site.command(["ssh", "-o", "BatchMode=yes", host, "bash"]))
        terminal.run(f"sudo bash -e <<'END'\n{STRIP if is_alone else ''}id {user} || useradd --create-home --shell /bin/bash {user}\nEND")
        terminal.shell.stdin.write(f"exec sudo --login --user {user} bash\n".encode())
        check.assertEqual(terminal.run(f"whoami; ! command -v skep {'ssh openssl' if is_alone else ''}"), f"{user}\n")
        return terminal

    def run(self, command):
        code, output = self.enter(command)
        check.assertEqual(code, 0, f"{command}\n{output}")
        return output

    def enter(self, command):
        """Returns the exit code and the output."""
        self.shell.stdin.write(f"{{ {command}\n}} </dev/null 2>&1; printf '\\nexit code %d of the command\\n' $?\n".encode())
        output = b""
        while not (done := DONE.fullmatch(output)):
            more = select.select([self.shell.stdout], [], [], LONG_COMMAND_S)[0] and self.shell.stdout.read(1 << 16)
            check.assertTrue(more, f"{command} does not return:\n{output.decode()}")
            output += more
        return int(done[2]), done[1].decode()

    def type(self, heading, pasted=(), page=PAGE):
        """Types a section of the page, and returns the last output. A command with ... is the line of `pasted` that it abbreviates."""
        section = page.split(f"\n## {heading}\n")[1].partition("\n## ")[0]
        for language, block in re.findall(r"^```(\w+)\n(.*?)^```$", section, re.S | re.M):
            if language != "console":
                path = block.split()[1]
                self.run(f"mkdir -p ./{os.path.dirname(path)}; cat >{path} <<'END'\n{block}END")
            for command, shown in re.findall(r"^\$ (.*)\n((?:(?!\$ ).*\n)*)", block, re.M):
                if "..." in command:
                    (command,) = [line for line in pasted if transcripts.matches(command, line)]
                if command.endswith((" list", " show site")):  # It shows what the cluster is still working on.
                    self.test.wait(lambda: transcripts.matches(shown, self.run(command)), command)
                output = self.run(command)
                print(f"$ {command}\n{output}", end="", flush=True)
                check.assertTrue(transcripts.matches(shown, output), f"the page shows:\n{shown}")
        return output


class OneMachine(lifecycle.Lifecycle):
    def hosts_boot(self):
        self.cleanups.callback(self.site.close)
        self.site.open()
        self.boot(["box", "laptop"])
        shutil.copytree(PIP, self.site.path(f"laptop/root{PIP}"))
        self.owner, self.colleague = Terminal.on_host(self, "box", "admin"), Terminal.on_host(self, "laptop", "bob")

    def the_archive_makes_a_cluster(self):
        archive = subprocess.check_output([f"{SOURCE}/deploy/build-archive.py", "--from", self.build, self.home], text=True).strip()
        shutil.copy(archive, self.owner.home)
        self.owner.run("tar -xf skep-*-linux-$(uname -m).tar.gz && echo 'cluster: prod' >prod.yaml")
        for name, said in ("prod", "run skep cluster up prod.yaml"), ("prod.yam", "looks like a mistyped file name"):
            code, output = self.owner.enter(f"skep/bin/skep cluster up {name}")
            check.assertTrue(code != 0 and said in output, output)
        self.owner.run("test ! -e /etc/skep")
        self.owner.type("Start the cluster")
        self.owner.run("test -s skep/share/skep/skep_client-*-py3-none-any.whl")

    def a_colleague_installs_logs_in_and_opens_two_apps(self):
        sent = self.owner.type("Invite a colleague").splitlines()
        self.colleague.type("Install, log in and deploy", sent)
        self.colleague.type("Open an app in a browser")

    def the_apps_need_the_ca_and_a_token_that_is_not_revoked(self):
        status = f"curl -s -o /dev/null -w '%{{http_code}}' --user any:$(python3 -m skep token print) https://{SUBNET}.11:8501/"
        check.assertEqual(self.colleague.enter(status), (60, "000"))
        status += " --cacert ~/.config/skep/ca-*.crt"
        check.assertEqual(self.colleague.run(status), "200")
        self.owner.run("skep token revoke bob")
        self.wait(lambda: self.colleague.run(status) == "401", "the token is refused")

    def volumes_and_backups_have_directories(self):
        self.owner.type("Store files and backups")
        self.owner.run("sudo find /srv/backups -name '*.skepbackup' -size +0 | grep .")
        check.assertRegex(self.owner.run("skep volume check"), r"locks +box, box +ok")
        check.assertNotIn("volumes_", self.owner.enter("skep alerts")[1])

    def the_bound_of_volumes_outlasts_their_mount(self):
        self.owner.run("skep setting set volumes.size 16Mi")
        self.owner.run(f"sudo sh -ec 'systemctl stop skep-agent; umount {VOLUMES}; test ! -e {VOLUMES}/.skep; systemctl start skep-agent'")
        check.assertEqual(self.owner.run("skep volume get models /model.bin - 2>/dev/null"), "some weights\n")
        code, output = self.owner.enter("head -c 20M /dev/zero | skep volume put models - /large")
        check.assertTrue(code != 0 and "No space left on device" in output, output)

    def an_uninstall_unmounts_the_volumes_and_keeps_them(self):
        self.owner.run("sudo /usr/local/lib/skep/current/install --remove")
        self.owner.run(f"! mountpoint -q {VOLUMES}")
        self.wait(lambda: self.owner.run(f"sudo losetup --associated {VOLUMES}/.skep-disk") == "", "the loop device is free")
        kept = self.owner.run(f"sudo sh -ec 'mount -o loop {VOLUMES}/.skep-disk /mnt; cat /mnt/default.0/models/model.bin; umount /mnt'")
        check.assertEqual(kept, "some weights\n")

    def a_later_name_gets_a_certificate(self):
        self.owner.run(f"echo {SUBNET}.11 box.test | sudo tee -a /etc/hosts")
        check.assertIn("added box.test to the setting gateways.names", self.owner.run("skep cluster up team --advertise box.test"))
        visit = f"curl -sS --fail --cacert ~/.config/skep/ca-*.crt --resolve box.test:8443:{SUBNET}.11 https://box.test:8443/healthz"
        self.wait(lambda: self.colleague.enter(visit)[0] == 0, "the certificate has the name")
        check.assertIn("https://box.test:8502/", self.owner.run("skep function show site"))

    STEPS = [hosts_boot, the_archive_makes_a_cluster, a_colleague_installs_logs_in_and_opens_two_apps,
             the_apps_need_the_ca_and_a_token_that_is_not_revoked, volumes_and_backups_have_directories, a_later_name_gets_a_certificate,
             the_bound_of_volumes_outlasts_their_mount, an_uninstall_unmounts_the_volumes_and_keeps_them]


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    if "VERSION_CODENAME=bookworm" not in read("/etc/os-release"):
        print("SKIP: needs Debian 12, where the archive is built")
        sys.exit(77)
    sys.exit(lifecycle.main(sys.argv[1], OneMachine))
