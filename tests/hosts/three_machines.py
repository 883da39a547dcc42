"""Types docs/operate/three-machines.md on the machine of one_machine.py and two more hosts, and then cuts that machine's power.

usage: three_machines.py BUILD_DIR

The colleague's laptop knows no host's name. MooseFS stands in for the page's NFS, whose client is a part of the kernel. The file server and SeaweedFS run
outside the three hosts. A hosts file with three addresses stands in for DNS.
"""
import contextlib
import ctypes
import os
import re
import shutil
import socket
import socketserver
import subprocess
import sys
import threading

import lifecycle
import one_machine
from lifecycle import check
from machines import CLONE_NEWNET, MEMORY, SOURCE, SUBNET, WORKSTATION, read, write
from one_machine import PIP, Terminal
from s3_server import WEED, RealBucket

HOSTS = ["box", "h2", "h3"]
BOX, NAME = f"{SUBNET}.11", "skep.example.com"
MOOSEFS = "/var/cache/skep-moosefs"  # from deploy/install-deps.sh --projects
LIBFUSE = f"/usr/lib/{os.uname().machine}-linux-gnu/libfuse3.so.3"
S3_PORT = 9000
ENDPOINT = f"http://{WORKSTATION}:{S3_PORT}"
PAGE = read(f"{SOURCE}/docs/operate/three-machines.md").replace("192.168.1.20", BOX).replace("https://s3.example.com", ENDPOINT)
REFUSED = 6
MOUNT = f"""
mknod -m 666 /dev/fuse c 10 229
mkdir /mnt/skep
systemd-run --quiet --unit moosefs mfsmount /mnt/skep -f -H {WORKSTATION} -o mfsdelayedinit
"""
JOB = '''
import os
import time

import skep

app = skep.App("job")


@app.function(volumes={"/data": skep.Volume.from_name("models", create_if_missing=True)}, timeout=1800)
def work() -> str:
    open("/data/started", "w").close()
    while "go" not in os.listdir("/data"):
        time.sleep(0.2)
    with open("/data/model.bin") as model:
        return model.read()


@app.local_entrypoint()
def main() -> None:
    print("the job has read", work.remote())
'''


def copy_stream(source: socket.socket, sink: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(1 << 16):
            sink.sendall(data)
        sink.shutdown(socket.SHUT_WR)


class Relay(socketserver.ThreadingTCPServer):
    """Passes the site's connections to a port on this process's loopback."""

    daemon_threads = True

    def __init__(self, port: int) -> None:
        super().__init__((WORKSTATION, S3_PORT), socketserver.BaseRequestHandler)
        self.port = port

    def finish_request(self, request: socket.socket, _: object) -> None:
        with socket.create_connection(("127.0.0.1", self.port)) as server:
            threading.Thread(target=copy_stream, args=(request, server), daemon=True).start()
            copy_stream(server, request)


class ThreeMachines(one_machine.OneMachine):
    def backup_failure(self) -> str:
        return self.rows("backup", "schedule")[0]["failure"]

    def leader(self) -> str:
        return next(member["name"] for member in self.rows("cluster", "status") if member["leader"])

    def lead(self, host: str) -> None:
        if self.leader() != host:
            self.skep("cluster", "transfer", host)
        self.skep("cluster", "status", "--wait")

    def site_url(self) -> str:
        return self.rows("function", "show", "site")[0]["url"]

    def invitation_url(self, name: str) -> str:
        return self.rows("invite", name)[0]["url"]

    def file_server_start(self) -> None:
        home = f"{MEMORY}/moosefs"
        write(self.site.path("moosefs/master/metadata.mfs"), "MFSM NEW")
        write(self.site.path("moosefs/exports"), "* / rw,alldirs,maproot=0:0\n")
        write(self.site.path("moosefs/disks"), f"{home}/disk\n")
        for directory in "chunkserver", "disk":
            os.mkdir(self.site.path(f"moosefs/{directory}"))
        settings = {"master": f"EXPORTS_FILENAME = {home}/exports\n",
                    "chunkserver": f"HDD_CONF_FILENAME = {home}/disks\nMASTER_HOST = {WORKSTATION}\nMASTER_RECONNECTION_DELAY = 1\n"}
        for name, own in settings.items():
            write(self.site.path(f"moosefs/{name}.cfg"), f"WORKING_USER = root\nWORKING_GROUP = root\nDATA_PATH = {home}/{name}\n{own}")
            self.site.start([f"{MOOSEFS}/usr/sbin/mfs{name}", "-f", "-c", f"{home}/{name}.cfg", "start"])

    def bucket_start(self) -> None:
        """SeaweedFS needs a network with loopback alone, which this process keeps from here on."""
        if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "unshare")
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        self.bucket = self.cleanups.enter_context(RealBucket("backups"))
        with self.site.network():
            relay = self.cleanups.enter_context(Relay(int(self.bucket.endpoint.rpartition(":")[2])))
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        self.cleanups.callback(relay.shutdown)
        shutil.copy(self.bucket.credentials, f"{self.home}/s3.keys")

    def backups_in_bucket(self) -> set[str]:
        return {key for key in self.bucket.sizes() if key.endswith(".skepbackup")}

    def a_backup_arrives(self) -> None:
        before = self.backups_in_bucket()
        self.wait(lambda: self.backups_in_bucket() - before, "the bucket has a new backup")
        check.assertEqual(self.backup_failure(), "")

    # ---- Steps ----

    def hosts_boot(self) -> None:
        self.cleanups.callback(self.site.close)
        self.site.open()
        self.boot([*HOSTS, "laptop"])
        shutil.copytree(PIP, self.site.path(f"laptop/root{PIP}"))
        for host in HOSTS:
            self.site.ssh(host, f"echo nameserver {WORKSTATION} >/etc/resolv.conf")
        self.owner, self.colleague = Terminal.on_host(self, "box", "admin", is_alone=False), Terminal.on_host(self, "laptop", "bob")
        self.operator = Terminal.on_workstation(self)

    def one_machine_serves_a_team(self) -> None:
        self.the_archive_makes_a_cluster()
        self.a_colleague_installs_logs_in_and_opens_two_apps()
        self.owner.type("Store files and backups")
        shutil.move(f"{self.owner.home}/team.recovery", self.home)

    def one_machine_refuses_the_host_exercise(self) -> None:
        code, output = self.owner.enter("skep exercise run host-lost --host box --yes")
        print(output, flush=True)
        check.assertEqual(code, REFUSED, output)
        check.assertIn("quorum", output)

    def growth_changes_no_url(self) -> None:
        said = self.operator.type("Add two machines", page=PAGE)
        check.assertNotIn("invitations now", said)
        check.assertIn("only box has the shared volumes", said)
        check.assertEqual(self.site_url(), f"https://{BOX}:8502/")
        check.assertEqual(self.invitation_url("carol"), f"https://{BOX}:8443")
        check.assertNotIn("gateway", self.skep("setting", "list"))

    def a_name_of_one_host_stays_with_its_gateway(self) -> None:
        check.assertIn("added h3.test to the setting gateway.h3.names", self.operator.run("skep cluster up team --web h3 --advertise h3=h3.test --no-test"))
        visit = f"curl -sS --fail --cacert ~/.config/skep/ca-*.crt --resolve h3.test:8443:{self.site.address('h3')} https://h3.test:8443/healthz"
        self.wait(lambda: self.colleague.enter(visit)[0] == 0, "the certificate has the name")
        check.assertEqual(self.site_url(), f"https://{BOX}:8502/")
        self.skep("setting", "set", "gateway.h3.names", "")

    def a_new_leader_stores_backups_in_its_directory(self) -> None:
        self.skep("backup", "schedule", "--every", "20s")
        self.lead("h2")
        self.wait(lambda: self.site.ssh("h2", "find /srv/backups -name '*.skepbackup' -size +0").stdout, "h2 has a backup")
        check.assertEqual(self.backup_failure(), "")

    def new_schedulers_get_the_files_of_a_backup_section(self) -> None:
        """Only box has the section and its credentials, as if it had had them before the growth."""
        self.bucket_start()
        section = f"backup: {{to: 's3://backups/section', endpoint: '{ENDPOINT}', credentials: /etc/skep/s3.keys, every: 20s}}"
        self.skep("backup", "unschedule", "--yes")
        self.site.ssh("box", f'install -o skep -m 600 /dev/stdin /etc/skep/s3.keys; echo "{section}" >>/etc/skep/scheduler.yaml; '
                             "systemctl restart skep-scheduler", input=read(self.bucket.credentials))
        self.lead("box")
        self.wait(self.backups_in_bucket, "box has stored a backup")
        check.assertIn("h3: copied /etc/skep/s3.keys", self.operator.run("skep cluster up team --schedulers box,h2,h3 --no-test"))
        self.lead("h3")
        self.a_backup_arrives()

    def the_volumes_move_to_a_file_server(self) -> None:
        self.file_server_start()
        for host in HOSTS:
            shutil.copy(f"{MOOSEFS}/usr/bin/mfsmount", self.site.path(f"{host}/root/usr/bin"))
            shutil.copy(LIBFUSE, self.site.path(f"{host}/root{LIBFUSE}"))
            self.site.ssh(host, MOUNT)
            self.wait(lambda: self.site.ssh(host, "mountpoint -q /mnt/skep; test $(stat -f -c %b /mnt/skep) != 0", check=False).returncode == 0, "the mount")
        self.operator.type("Move the shared volumes", page=PAGE)

    def the_backups_move_to_a_bucket(self) -> None:
        self.operator.type("Move the backups", page=PAGE)
        self.wait(lambda: any(key.startswith("skep/") for key in self.backups_in_bucket()), "the new target has a backup")

    def browsers_get_one_name(self) -> None:
        lines = "".join(f"{self.site.address(host)} {NAME}\n" for host in HOSTS)
        with open(self.site.path("hosts"), "a") as hosts:
            hosts.write(lines)
        self.colleague.run(f"printf '{lines}' >>/etc/hosts")
        self.operator.type("Give browsers one name", page=PAGE)

    def three_machines_pass_the_host_exercise(self) -> None:
        check.assertNotIn("only box", self.skep("cluster", "status"))
        self.operator.type("Rehearse the loss", page=PAGE)

    def the_first_machine_loses_its_power_during_a_run(self) -> None:
        self.lead("box")
        self.wait(lambda: {node["state"] for node in self.nodes().values()} == {"ready"}, "all nodes are ready")
        write(f"{self.colleague.home}/job.py", JOB)
        for host in HOSTS[1:]:  # The job is to run on box.
            self.skep("node", "cordon", host)
        self.colleague.run("(python3 -m skep run job.py; echo exit code $?) >job.log 2>&1 &")
        self.wait(lambda: self.site.ssh("h2", "ls /mnt/skep/default.*/models/started", check=False).returncode == 0, "the job runs")
        for host in HOSTS[1:]:
            self.skep("node", "uncordon", host)
        self.site.power_off("box")

    def the_colleague_calls_and_deploys(self) -> None:
        write(f"{self.colleague.home}/echo/skep.yaml", "name: echo\ncommand: [cat]\n")
        self.colleague.run("python3 -m skep deploy echo")
        check.assertIn("still here", self.colleague.run("""python3 -m skep call echo --data '"still here"'"""))
        (url,) = re.findall(r"^url: (.*)", self.colleague.run("python3 -m skep deploy app.py"), re.M)
        check.assertEqual(self.visit(url), "Hello, team\n")

    def the_run_finishes(self) -> None:
        self.colleague.run("echo >go; python3 -m skep volume put models go /; wait")
        check.assertRegex(read(f"{self.colleague.home}/job.log"), r"(?s)the job has read some weights.*exit code 0\n$")

    def the_next_backup_succeeds(self) -> None:
        self.a_backup_arrives()
        self.skep("ca", "unpack", "team.recovery", "--dir", "recovered")
        self.skep("backup", "verify", "latest", "--cluster-key", "recovered/cluster.key")

    def visit(self, url: str) -> str:
        return self.colleague.run(f'curl -sS --fail --cacert ~/.config/skep/ca-*.crt -H "Authorization: Bearer $(python3 -m skep token print)" {url}')

    def invited_user_logs_in(self, name: str) -> str:
        """Returns the invitation's URL."""
        (invitation,) = self.rows("invite", name)
        self.colleague.run(f"(export HOME=~/{name}; mkdir $HOME && {invitation['install']} && {invitation['login']} && python3 -m skep function list)")
        return invitation["url"]

    def the_chosen_name_serves_pages_and_invitations(self) -> None:
        check.assertEqual(self.visit(self.site_url()), "Our site\n")
        check.assertEqual(self.invited_user_logs_in("dave"), f"https://{NAME}:8443")

    def without_that_name_urls_have_a_gateway_that_serves(self) -> None:
        self.skep("setting", "set", "gateways.names", "")
        self.wait(lambda: NAME not in self.site_url(), "URLs have an address")
        check.assertEqual(self.visit(self.site_url()), "Our site\n")
        check.assertIn(self.invited_user_logs_in("erin"), [f"https://{self.site.address(host)}:8443" for host in HOSTS[1:]])

    def one_mark_removes_the_machine_and_its_names(self) -> None:
        self.skep("setting", "set", "gateways.names", "box")  # An earlier release has set that at growth.
        exported = self.skep("cluster", "export")
        check.assertIn("web: [box, ", exported)
        marked = exported.replace("schedulers: [box, ", "schedulers: [{host: box, remove: yes}, ").replace("  gateways.names: box\n", "")
        write(f"{self.home}/team.yaml", marked)
        self.skep("setting", "set", f"gateway.{BOX}.names", "box.test")
        print(self.operator.run("skep cluster up team.yaml"), flush=True)
        check.assertCountEqual([row["name"] for row in self.rows("gateway", "list")], HOSTS[1:])
        check.assertNotIn("box", self.skep("setting", "list") + self.site_url())
        check.assertEqual(self.visit(self.site_url()), "Our site\n")
        self.operator.run("skep cluster up team.yaml --plan")

    STEPS = [hosts_boot, one_machine_serves_a_team, one_machine_refuses_the_host_exercise, growth_changes_no_url, a_name_of_one_host_stays_with_its_gateway,
             a_new_leader_stores_backups_in_its_directory, new_schedulers_get_the_files_of_a_backup_section, the_volumes_move_to_a_file_server,
             the_backups_move_to_a_bucket, browsers_get_one_name, three_machines_pass_the_host_exercise, the_first_machine_loses_its_power_during_a_run,
             the_colleague_calls_and_deploys, the_run_finishes, the_next_backup_succeeds, the_chosen_name_serves_pages_and_invitations,
             without_that_name_urls_have_a_gateway_that_serves, one_mark_removes_the_machine_and_its_names]


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    if "VERSION_CODENAME=bookworm" not in read("/etc/os-release"):
        print("SKIP: needs Debian 12, where the archive is built")
        sys.exit(77)
    if not os.path.exists(WEED) or not os.path.exists(MOOSEFS):
        print("SKIP: no SeaweedFS or MooseFS")
        sys.exit(77)
    sys.exit(lifecycle.main(sys.argv[1], ThreeMachines))
