"""The container image and the Compose file, with the commands of docs/operate/containers.md, under Docker on hosts of machines.py.

usage: containers.py BUILD_DIR

The hosts run Debian 13, which packages Compose 2. They reach no registry and no mirror, so the base image is an imported Debian 12 that already has
the Dockerfile's packages.
"""
import json
import os
import re
import shutil
import subprocess
import sys

import lifecycle
from lifecycle import LONG_COMMAND_S, check
from machines import MEMORY, PACKAGES, SOURCE, WORKSTATION, cgroup_mounts, read, write

from projects import write_wheel

BOX, OTHER = "box", "other"
DOCKER = ["docker.io", "docker-cli", "docker-buildx", "docker-compose"]
UP = "docker compose up --detach --wait"
# Where this machine has controllers in cgroup v1, a host has them in /run/cgroup, and Docker does not find them there.
V1_MOUNTS = [f"/run/cgroup/{os.path.basename(point)}" for point in cgroup_mounts()[1]]
RUN_AGENT = ("docker run --name skep-agent --stop-timeout 150 --volume skep-agent:/var/lib/skep --env SKEP_JOIN_TOKEN "
             + "".join(f"--volume {path}:{path} " for path in V1_MOUNTS))

APP = f"""\
name: app
runtime: python
handler: main.py:handle
startup_timeout: 1m
resources: {{cpu: 200m, memory: 128Mi}}
packages: {{python: requirements.txt}}
volumes: {{/notes: {{shared: notes}}}}
network: {{egress: [internet, "{WORKSTATION}:PORT"]}}
web: {{}}
"""
CODE = """
import socket, urllib.request, tiny

def handle(payload):
    with open("/notes/calls", "a+") as file:
        file.write("x")
        file.seek(0)
        calls = len(file.read())
    return {"calls": calls, "package": tiny.VERSION, "fetched": urllib.request.urlopen("URL").read().decode(), "control": socket.gethostbyname("control")}
"""


class Containers(lifecycle.Lifecycle):
    def on(self, host, script, **options):
        return self.site.ssh(host, script, timeout=LONG_COMMAND_S, **options)

    def box(self, script):
        return self.on(BOX, f"cd /root/skep; {script}").stdout

    def admin(self, command):
        return self.box(f"docker compose exec -T control skep {command}")

    def nodes(self):
        return {row["name"]: row for row in json.loads(self.admin("node list -o json"))}

    def addresses(self):
        return self.box("docker inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' skep-control-1 skep-agent-1").split()

    def put(self, source, name):
        shutil.copyfile(source, self.site.path(f"{BOX}/root/root/{name}"))

    def unpack(self, *options):
        """The strict umask must not reach the image."""
        self.put(subprocess.check_output([f"{SOURCE}/deploy/build-archive.py", "--from", self.build, *options, f"{self.home}/archives"], text=True).strip(),
                 "skep.tar.gz")
        self.on(BOX, "cd /root; rm -rf skep.old; [ ! -d skep ] || mv skep skep.old; umask 077; tar -xf skep.tar.gz --no-same-permissions")
        write(self.site.path(f"{BOX}/root/root/skep/compose.override.yaml"), json.dumps({"services": {"agent": {"volumes": [f"{p}:{p}" for p in V1_MOUNTS]}}}))

    def expect_app(self):
        """Each call adds to a file in the shared volume, so the count shows that the file has survived."""
        curl = ["curl", "--silent", "--show-error", "--fail-with-body", "--cacert", "ca.crt", "--header", "@-", self.url]
        answer = json.loads(self.site.run(curl, cwd=self.home, input=f"Authorization: Bearer {self.token}").stdout)
        self.calls += 1
        check.assertEqual(answer, {"calls": self.calls, "package": "1.0", "fetched": "outside", "control": self.addresses()[0]})

    def print_journals(self):
        for host in self.hosts:
            logs = 'for name in $(docker ps --all --format "{{.Names}}"); do echo "---- $name ----"; docker logs --tail 60 $name 2>&1; done'
            print(self.on(host, logs, check=False).stdout, flush=True)

    # ---- Steps ----

    def hosts_boot_with_docker(self):
        self.cleanups.callback(self.site.close)
        self.site.open(suite="trixie", packages=PACKAGES + DOCKER)
        self.boot([BOX, OTHER])
        for host in self.hosts:  # A host's disk is an overlay, which cannot hold Docker's overlays.
            self.on(host, "systemctl stop docker docker.socket; mount --mkdir -t tmpfs -o mode=710 docker /var/lib/docker; systemctl start docker")
        packages = re.findall(r'ARG PACKAGES="(.*)"', read(f"{SOURCE}/deploy/container/Dockerfile"))[0].split()
        self.put(subprocess.check_output([f"{SOURCE}/tests/clean/root.sh", "--archive", "bookworm", *packages], text=True).strip(), "base.tar")
        self.on(BOX, "docker import /root/base.tar base && rm /root/base.tar")

    def compose_makes_a_cluster_that_answers(self):
        self.unpack()
        self.box(f"echo SKEP_BASE=base >.env; {UP}")
        [status] = json.loads(self.admin("cluster status -o json"))
        check.assertEqual((status["encrypted"], status["access_mode"]), (True, "enforce"))
        check.assertEqual(self.box("docker inspect --format '{{.HostConfig.Privileged}}' skep-control-1 skep-agent-1").split(), ["false", "true"])
        check.assertLessEqual({"740 skep-scheduler", "741 skep-web"}, {" ".join(line.split()[1:]) for line in
                                                                       self.box("docker top skep-control-1 -o pid,uid,comm").splitlines()})
        self.admin("deploy /usr/local/lib/skep/current/share/skep/examples/wordcount")
        check.assertIn("2", self.admin("call wordcount --data 'one two'"))

        check.assertIn("skep.recovery", self.box("docker compose logs control"))
        self.box("docker compose cp control:/var/lib/skep/skep.recovery ~/ && docker compose exec -T control rm /var/lib/skep/skep.recovery")
        check.assertEqual(self.box("stat -c %a ~/skep.recovery"), "600\n")
        self.skep("ca", "unpack", f"{MEMORY}/{BOX}/root/root/skep.recovery", "--dir", "recovered")
        write(f"{self.home}/ca.crt", self.box("docker compose cp control:/var/lib/skep/web/pki/ca.pem ca.crt; cat ca.crt"))
        check.assertEqual(read(f"{self.home}/ca.crt"), read(f"{self.home}/recovered/ca.crt"))
        curl = "curl --silent --show-error --fail --cacert ca.crt https://localhost:8443"
        check.assertIn("https://localhost:8443/", self.admin("invite bob"))
        check.assertIn("<html", self.box(f"{curl}/"))
        token = self.admin("token create dashboard --role viewer --in cluster").strip()
        check.assertIn("wordcount", self.box(f"{curl}/api/v1/functions --header 'Authorization: Bearer {token}'"))

    def with_a_name_a_colleague_deploys_and_opens_the_url(self):
        self.box(f"echo SKEP_HOST={BOX} >>.env; {UP}")
        self.box("docker compose exec -T control test ! -e /var/lib/skep/skep.recovery")
        self.skep("login", "-", input=re.findall(r"skepinv_\S+", self.admin("invite ann"))[0])
        check.assertNotIn("localhost", self.admin("gateway list"))
        self.token = self.admin("token create visitor --role invoker --in default").strip()
        write_wheel(f"{self.home}/files", "tiny", "1.0")
        write(f"{self.home}/files/word", "outside")
        files = self.serve("files")
        port = files.rstrip("/").rpartition(":")[2]
        self.admin(f"setting set builder.egress {WORKSTATION}:{port}")
        write(f"{self.home}/app/skep.yaml", APP.replace("PORT", port))
        write(f"{self.home}/app/main.py", CODE.replace("URL", f"{files}word"))
        write(f"{self.home}/app/requirements.txt", f"--no-index\n--find-links {files}\ntiny\n")
        [self.url] = re.findall(rf"https://{BOX}:85\d\d/?", self.skep("deploy", "--remote", "app", timeout=LONG_COMMAND_S))
        self.calls = 0
        self.expect_app()
        check.assertIn("shared_volumes_bytes", json.loads(self.admin("node show n1 -o json"))[0])
        check.assertLessEqual({row["kind"] for row in json.loads(self.admin("alerts -o json"))}, {"backup_overdue"})

    def a_dockerfile_is_built(self):
        for path in "/bin/sh", *re.findall(r"(/\S+) \(0x", subprocess.check_output(["ldd", "/bin/sh"], text=True)):
            os.makedirs(os.path.dirname(f"{self.home}/built/root{path}"), exist_ok=True)
            shutil.copy(path, f"{self.home}/built/root{path}")
        write(f"{self.home}/built/Dockerfile", "FROM scratch\nCOPY root /\nRUN echo built >/word\n")
        write(f"{self.home}/built/skep.yaml", "name: built\nimage: ./Dockerfile\ncommand: [/bin/sh, -c, 'read word </word; echo $word']\n"
                                              "resources: {cpu: 100m, disk: 64Mi}\n")
        self.skep("deploy", "--remote", "built", timeout=LONG_COMMAND_S)
        check.assertEqual(self.skep("call", "built", "--data", "").strip(), "built")

    def the_cluster_returns_after_down_with_other_addresses(self):
        before = self.addresses()
        self.box("docker compose stop")
        check.assertIn("node n1 is drained", self.box("docker compose logs agent"))
        check.assertEqual(self.box("docker inspect --format '{{.State.ExitCode}}' skep-control-1 skep-agent-1").split(), ["0", "0"])
        self.box(f"docker compose down; docker network create occupant; {UP}")
        check.assertEqual(set(before) & set(self.addresses()), set())
        self.expect_app()

    def the_cluster_returns_after_a_kill(self):
        self.box(f"docker compose kill; {UP}")
        self.expect_app()

    def instances_outlive_a_crash_of_the_agent(self):
        agent = "docker top skep-agent-1 -o pid,comm | awk '$2 == \"skep-agent\" {print $1}'"
        instances = {row["instance"] for row in json.loads(self.admin("ps app -o json"))}
        killed = self.box(agent)
        self.box(f"kill -KILL {killed}")
        self.wait(lambda: self.box(agent) not in ("", killed) and self.nodes()["n1"]["state"] == "ready", "the agent has restarted")
        self.expect_app()
        check.assertTrue(instances & {row["instance"] for row in json.loads(self.admin("ps app -o json"))})

    def a_new_image_keeps_the_state(self):
        # The files' times come from the version, and Docker takes a file with its former size and time as unchanged.
        version = self.nodes()["n1"]["build"].partition("+")[0] + "+2"
        self.unpack("--version", version)
        self.box(f"cp ../skep.old/.env .; {UP} --build")
        self.expect_app()
        check.assertEqual([self.nodes()["n1"]["build"], json.loads(self.admin("cluster status -o json"))[0]["build"]], [version] * 2)

    def a_repair_replaces_lost_certificates(self):
        self.box("docker compose exec -T control rm -r /var/lib/skep/admin /var/lib/skep/web/pki; docker compose exec -T agent rm -r /var/lib/skep/agent/pki")
        self.box(f"docker compose exec -T control skep-container repair; docker compose restart agent; {UP}")
        self.expect_app()

    def an_agent_joins_from_another_machine_only_with_privileges(self):
        self.site.run(["bash", "-eo", "pipefail", "-c", f"ssh {BOX} sudo docker save skep | ssh {OTHER} sudo docker load"], timeout=LONG_COMMAND_S)
        check.assertIn("needs a join token", self.on(OTHER, f"{RUN_AGENT} --rm --privileged skep agent", check=False).stderr)
        token = self.admin("ca token --role agent --name n2")
        run = f"SKEP_JOIN_TOKEN=$(cat) {RUN_AGENT} --add-host {BOX}:$(getent hosts {BOX} | cut -d' ' -f1)"  # The site has no DNS.
        refused = self.on(OTHER, f"{run} --rm skep agent", input=token, check=False)
        check.assertEqual((refused.returncode, "must be privileged" in refused.stderr), (1, True), refused.stderr)
        self.on(OTHER, f"{run} --detach --privileged skep agent --label only=n2", input=token)
        self.wait(lambda: self.nodes().get("n2", {}).get("state") == "ready", "n2 is ready")
        self.deploy("far", "name: far\nruntime: python\nhandler: main.py:handle\nstartup_timeout: 1m\nweb: {}\nplacement: {require: {only: n2}}\n",
                    "def handle(payload): return payload")
        check.assertEqual(self.skep("call", "far", "--data", '"there"').strip(), '"there"')
        self.wait(lambda: BOX in json.loads(self.admin("node show n2 -o json"))[0]["gateways"], "n2 reaches the gateway")
        check.assertNotIn(token.strip(), self.on(OTHER, "ps -ewwo args; docker logs skep-agent 2>&1").stdout)

    def a_removed_node_does_not_return(self):
        self.admin("node drain n2 --wait")
        self.admin("node remove n2 --yes")
        self.on(OTHER, "docker restart skep-agent")
        self.wait(lambda: "skep: " in self.on(OTHER, "docker logs --since $(docker inspect --format '{{.State.StartedAt}}' skep-agent) skep-agent").stderr,
                  "the cluster has refused the node")
        check.assertEqual(list(self.nodes()), ["n1"])

    STEPS = [hosts_boot_with_docker, compose_makes_a_cluster_that_answers, with_a_name_a_colleague_deploys_and_opens_the_url, a_dockerfile_is_built,
             the_cluster_returns_after_down_with_other_addresses, the_cluster_returns_after_a_kill, instances_outlive_a_crash_of_the_agent,
             a_new_image_keeps_the_state, a_repair_replaces_lost_certificates, an_agent_joins_from_another_machine_only_with_privileges,
             a_removed_node_does_not_return]


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    if "VERSION_CODENAME=bookworm" not in read("/etc/os-release"):
        print("SKIP: needs Debian 12, where the archive is built")
        sys.exit(77)
    sys.exit(lifecycle.main(sys.argv[1], Containers))
