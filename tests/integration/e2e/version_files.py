"""Makes version_N.tar.xz, by which formats_test.py knows that later builds still read what this one keeps: the data folder of a cluster's
only scheduler, sealed, with a state snapshot, a log behind it, and payloads beside the log, and a backup without images.
Run it when a version of the cluster is complete:

    sudo PYTHONPATH=tests/lib SKEP_BIN=build/release/bin tests/lib/own_network.sh python3 -B tests/integration/e2e/version_files.py

The cluster's clock is in 2090, so that nothing in the folder expires."""

import contextlib
import glob
import json
import os
import re
import subprocess
import sys
import tarfile
import time
from pathlib import Path

from cluster import BIN, Cluster, free_ports, wait_for
from debian_images import Entry, write_image
from projects import write_files, write_wheel
from vulns_test import SCANNER

GREET = 'def handle(p):\n    return "hello, " + p["name"]\n'
WEAVER = 'import skep\ndef handle(p):\n    return skep.function("keeper").spawn(p, delay="144h", detach=True).id\n'
BIG = json.dumps({"name": "x" * 20000})
TRACEPARENT = f"00-{'7' * 32}-{'1' * 16}-01"
YEARS_DAYS = 64 * 365
WEEK_MS = 7 * 24 * 3600 * 1000
POOL = "night"
# Python's own sleep fails under libfaketime with a true monotonic clock.
SLEEP_UNDER_FAKETIME = "import select; time.sleep = lambda seconds: select.select([], [], [], seconds)"
BACKUPS = "file:/proc/self/cwd/backups"  # in the working directory of whichever scheduler opens the files

ZINC = """
name: zinc
application: metals
runtime: python
handler: main.py:handle
isolation: cell
resources: {cpu: [100m, 2], memory: [64Mi, 1Gi]}
packages: {models: [./tuned], isolated: yes}
secrets: [{name: settings, variables: yes}]
volumes: {/cache: {cache: customers, size: 16Mi, subdirectory: required}}
network: {egress: internet, optional: yes}
sandbox: {max: 2, invokers: no}
"""
ZIPPER = """
name: zipper
image: owned
command: [/bin/sh]
root: writable
code: /opt/code
build: {steps: [{copy: word, to: /etc/word}]}
"""
SLOW_CALLS = """
exercise: slow-calls
why: It leaves a verdict.
load: {calls: 2/s, before: 5s, after: 2s}
guards: {healthy: false}
steps: [{fault: calls.slow, on: probe, share: 100%, delay: 3s, for: 8s}]
criteria: {p99: 10ms}
"""
SAVE_A_SANDBOX = """
import skep
with skep.function("zinc").sandbox(subdirectory="acme", timeout="1h") as box:
    box.write("draft.txt", "unfinished")
    box.renew("2h")
    box.save("draft")
"""
# The only program of an image: a real shell would add megabytes to the archive.
STAND_IN_SHELL = """
#include <sys/syscall.h>
#include <unistd.h>
void _start(void) { syscall(SYS_write, 1, "pinned\\n", 7); _exit(0); }
"""
ZENITH = """
name: zenith
server: [python3, -m, http.server, "8871"]
web: {port: 8871, metrics: /metrics}
snapshot: memory
before_snapshot: [echo, sleep]
after_restore: [echo, wake]
scaling: {ignore_errors: yes}
resources: {gpu: {count: 1}}
"""
ZEPPELIN = """
name: zeppelin
image: ./Dockerfile
volumes: {/etc/zeppelin: {cache: settings, size: 16Mi}}
build:
  context: ./parts
  steps: [{run: install, lock: tools.lock, resolve: pin, volumes: {/data: {shared: data, write: no}}}]
"""


def send(cluster: Cluster, method: str, path: str, body: str, times: int = 1, token: str = "", key: str = "") -> bytes:
    """Through curl, which gets the cluster's clock and so accepts its certificate."""
    web = json.loads(Path(cluster.contexts).with_name("web.json").read_text(encoding="utf-8"))
    return subprocess.check_output(["curl", "-fsS", "--noproxy", "*", "--cacert", web["ca"], "-X", method, "--data-binary", body,
                                    "-H", f"Authorization: Bearer {token or web['token']}", "-H", f"Idempotency-Key: {key}",
                                    *[f"{web['url']}/api/v1/{path}"] * times], env=cluster.environ)


def fill_version_6(cluster: Cluster) -> None:
    cluster.skep("setting", "set", "namespaces.queued", "500")
    os.mkdir(os.path.join(cluster.folder, "backups"))
    cluster.skep("backup", "schedule", BACKUPS, "--every", "48h", "--keep", "3", "--no-payloads")
    cluster.skep("token", "create", "ci", "--role", "invoker", "--in", "default")
    cluster.skep("token", "create", "retired", "--role", "invoker", "--in", "team")
    cluster.skep("token", "revoke", "retired")
    cluster.skep("ca", "token", "--role", "user", "--name", "rita")
    cluster.skep("access", "grant", "rita", "support", "--in", "team")
    cluster.skep("user", "remove", "rita", "--yes")
    invocation = cluster.skep("spawn", "greet", "--data", '{"name": "four"}').stdout.decode().strip()
    cluster.skep("result", invocation, "--wait")
    cluster.skep("output", "delete", invocation)


def fill_version_7(cluster: Cluster) -> None:
    keys = {"scaling": "{idle: auto, warm: high, buffer: 1}", "schedules": '[{name: zoned, cron: "30 9 15 8 *", timezone: Africa/Casablanca}]'}
    cluster.deploy_python("team/tuned", GREET, **keys)
    cluster.deploy_python("team/tuned", GREET + "# the second revision\n", **keys)
    cluster.skep("function", "rollback", "team/tuned")
    cluster.skep("function", "scale", "team/tuned", "--max", "7")
    cluster.skep("function", "scale", "team/tuned", "--buffer", "2", "--for", "48h")
    for word, value in (("weight", "4"), ("cpu", "8"), ("memory", "16Gi"), ("gpus", "2")):
        cluster.skep("setting", "set", f"namespace.team.{word}", value)
    cluster.skep("setting", "set", "placement.reclaim_after", "1h")
    cluster.skep("token", "rotate", "ci", "--in", "team", "--overlap", "48h")
    cluster.skep("setting", "set", "schedulers.stop_timeout", "2m")
    cluster.skep("node", "label", "n1", "rack=3")
    cluster.skep("pool", "set", "gpu", "--max", "4", "--gpus", "2", "--max-age", "720h", "--option", "type=large")
    cluster.skep("pool", "pause", "gpu")
    cluster.skep("pool", "set", "group", "--external", "--max", "9", "--label", "tier=spot")
    token = cluster.skep("ca", "token", "--role", "agent", "--pool", "group", "--uses", "5", "--valid", "720h").stdout
    for machine in ("first", "second"):
        folder = os.path.join(cluster.folder, machine)
        subprocess.run([os.path.join(BIN, "skep-agent"), "join", "--token-file", "-", "--data", folder, "--config-out", folder + ".yaml"],
                       input=token, env=cluster.environ, check=True)


def fill_version_8(cluster: Cluster) -> None:
    for key, value in (("seal.required", "yes"), ("access.review_every", "720h"), ("vuln.high", "240h"), ("namespace.team.images", "1Gi")):
        cluster.skep("setting", "set", key, value)
    cluster.skep("namespace", "create", "clinic", "--owner", "olga", "--private")
    cluster.skep("namespace", "create", "vault", "--owner", "olga")
    cluster.skep("namespace", "set", "vault", "--gvisor", "yes")
    (binding,) = cluster.rows("access", "grant", "pia", "log-reader", "--in", "clinic")
    cluster.skep("access", "keep", str(binding["id"]), "--reason", "on call")
    # Only a login would contact the issuer.
    cluster.skep("sso", "set", "--issuer", "https://id.example.com", "--client", "skep", "--map", "ops=viewer@team")
    cluster.skep("sso", "link", "pia", "--subject", "id-pia")
    cluster.deploy_files("team/weaver", {"main.py": WEAVER, "requirements.txt": "Moth_Ball==4.0\n"},
                         runtime="python", handler="main.py:handle", calls="[keeper]")
    cluster.skep("spawn", "team/weaver", "--data", '{"name": "five"}', "--wait")
    root = Path(cluster.folder, "root")
    write_files(root, {"etc/os-release": 'ID=debian\nVERSION_ID="12"\n',
                       "var/lib/dpkg/status": "Package: libshed1\nStatus: install ok installed\nSource: shed\nVersion: 1\n\n"})
    cluster.skep("image", "import", "team/base", root)
    wait_for(lambda: any(row["kind"] == "node" and row["packages"] > 0 for row in cluster.rows("vuln", "inventory")), "the node's inventory")
    cluster.skep("vuln", "scan", "--", sys.executable, "-c", SCANNER, "trivy")
    cluster.skep("vuln", "rate", "CVE-2020-1", "high", "--reason", "it parses uploads")
    cluster.skep("vuln", "except", "CVE-2020-3", "--for", "336h", "--reason", "the fix breaks uploads")


def fill_version_9(cluster: Cluster) -> None:
    cluster.deploy_python("team/zine", GREET, web="{paths: [/zine], idle: 2m}")
    cluster.skep("domain", "add", "zine.example.org", "--in", "team")
    cluster.deploy_python("team/zoom", GREET, python="python3", arguments="named", batch="{max: 4, wait: 5ms}",
                          resources="{tmp_exec: yes}", network="{interfaces: yes}")
    # Only the short last part of an upload: a full part would add 4 MiB to the archive.
    send(cluster, "PUT", "functions/greet/parts?upload=open&number=2", "end")
    cluster.deploy_python("team/model", GREET, volumes="{/models: {cache: weights, size: 1Gi}}", resources="{disk: 1Gi}",
                          network="{egress: internet}")
    cluster.deploy_files("team/zulu", {}, server="[python3, -m, http.server, $PORT]")


def fill_version_10(cluster: Cluster) -> None:
    small, held = {"resources": "{cpu: 100m, memory: 64Mi}"}, {"release": "{steps: [0%, 25%], hold: yes}"}
    for name in ("tried", "undone"):
        cluster.deploy_python(name, GREET, **small)
        cluster.deploy_python(name, GREET + "# the second revision\n", **small, **held)
        cluster.skep("release", "promote", name, "--step")
    cluster.skep("call", "undone", "--data", '{"name": "six"}')
    cluster.skep("release", "abort", "undone")
    cluster.skep("function", "restart", "undone")
    cluster.skep("spawn", "greet", "--data", '{"name": "seven"}', "--traceparent", TRACEPARENT, "--wait")
    cluster.skep("spawn", "greet", "--data", '{"name": "eight"}', "--traceparent", TRACEPARENT, "--delay", "144h")


def fill_version_11(cluster: Cluster) -> None:
    cluster.skep("setting", "set", "functions.domain", "fn.example.org")
    cluster.skep("key", "reencrypt")


def fill_version_12(cluster: Cluster) -> None:
    cluster.deploy_files("web", {"index.html": "hello"}, server="[python3, -m, http.server, $PORT]", stream_grace="45s",
                         web="{ready: /index.html, affinity: yes}")


def fill_version_13(cluster: Cluster) -> None:
    folder = Path(cluster.folder, "yard")
    manifest = "runtime: python\nhandler: main.py:handle\nresources: {cpu: 100m}\nfunctions: {yard: {calls: [yarn]}, yarn: {}}\n"
    for comment in ("first", "second"):
        write_files(folder, {"skep.yaml": manifest, "main.py": f"{GREET}# {comment}\n"})
        cluster.skep("deploy", folder)


def fill_version_14(cluster: Cluster) -> None:
    """A machine of the external pool runs until the pool has its template."""
    cluster.skep("setting", "set", "pools.replace_before", "2027-01-31T08:30:00Z")
    config = Path(cluster.folder, "first.yaml")
    config.write_text(config.read_text() + "\ncapacity: {cpu: 3, disk: 100Mi}\ngvisor: {enabled: off}\n")
    with subprocess.Popen([os.path.join(BIN, "skep-agent"), "--config", config], env=cluster.environ, stderr=subprocess.DEVNULL) as agent:
        try:
            wait_for(lambda: cluster.rows("pool", "show", "group")[0]["size_from"] == "node", "the pool's template")
        finally:
            agent.terminate()


def fill_version_15(cluster: Cluster) -> None:
    cluster.deploy_python("zebra", GREET, calls="[team/later]", resources="{cpu: 100m}")
    cluster.skep("token", "personal", "--for", "24h")


def fill_version_16(cluster: Cluster) -> None:
    cluster.skep("setting", "set", "calls.offline_for", "20m")
    cluster.skep("setting", "set", "namespaces.logs", "node")
    cluster.deploy_python("zero", 'def handle(p):\n    print("last words", flush=True)\n    return 1 / p\n', retries="{max: 0}", resources="{cpu: 100m}")
    assert cluster.skep("spawn", "zero", "--data", "0", "--wait", check=False).returncode != 0


def fill_version_17(cluster: Cluster) -> None:
    folder = Path(cluster.folder, "zone")
    write_files(folder, {"main.py": GREET, "requirements.txt": "--no-index\nsmall\n", "skep.yaml": "name: zone\nruntime: python\nhandler: main.py:handle\n"
                         "resources: {cpu: 100m}\nvolumes: {/data: {shared: data}}\npackages: {python: requirements.txt}\n"})
    write_wheel(folder / "wheels", "small", "1.0")
    cluster.skep("deploy", folder)
    cluster.skep("spawn", "zone", "--data", '{"name": "nine"}', "--wait")
    cluster.skep("setting", "set", "volumes.shared", "/mnt/skep")


def fill_version_18(cluster: Cluster) -> None:
    cluster.deploy_python("zoo", GREET, isolation="cell", sandbox="{max: 3, idle: 1m}", resources="{cpu: 100m, terminal: yes}")
    cluster.skep("exec", "zoo", "true")


def fill_version_19(cluster: Cluster) -> None:
    cluster.skep("setting", "set", "builder.disk", "256Mi")
    cluster.skep("setting", "set", "builder.env.PIP_RETRIES", "1")
    cluster.skep("deploy", Path(cluster.folder, "zone"), "--remote", "--rebuild")


def fill_version_20(cluster: Cluster) -> None:
    cluster.skep("schedule", "run", "greet")
    cluster.skep("secret", "set", "settings", "--file", "-", input=b"COLOR=gray\n")
    write_files(cluster.folder, {"zinc/skep.yaml": ZINC, "zinc/main.py": GREET, "zinc/tuned/weights": "1 2 3",
                                 "zipper/skep.yaml": ZIPPER, "zipper/word": "built"})
    cluster.skep("deploy", Path(cluster.folder, "zinc"))
    subprocess.run([sys.executable, "-B", "-c", SAVE_A_SANDBOX], env=cluster.environ, cwd=Path(__file__).resolve().parents[3] / "clients/python", check=True)
    cluster.skep("image", "import", "owned", write_image(f"{cluster.folder}/owned", None, {"bin/sh": Entry(b"", 0o755)}, User="33:44", WorkingDir="/srv"))
    cluster.skep("deploy", Path(cluster.folder, "zipper"), "--no-trial")
    # The unfinished job keeps the detached lease alive.
    write_files(cluster.folder, {"zest/skep.yaml": "name: zest\ncommand: [cat]\n"})
    cluster.skep("deploy", Path(cluster.folder, "zest"), "--no-trial", "--lease", "trial", "--lease-detached")
    cluster.skep("spawn", "zest", "--delay", "144h")
    cluster.skep("webhook", "set", "alerts", "--url-file", "-", input=f"http://127.0.0.1:{free_ports(1)[0]}/hook".encode())
    cluster.skep("setting", "set", "namespace.vault.nodes", "pool/gpu")
    wait_for(lambda: any(row["function"] == "zinc" for row in cluster.rows("usage", "--by", "function")), "the usage is committed", 90)
    write_files(cluster.folder, {"slow-calls.yaml": SLOW_CALLS})
    exercise = cluster.skep("exercise", "run", Path(cluster.folder, "slow-calls.yaml"), "--out", cluster.folder, check=False)
    assert b"slow-calls: failed" in exercise.stdout, exercise


def build_with_a_lock(cluster: Cluster) -> None:
    shell = Path(cluster.folder, "shell")
    subprocess.run(["cc", "-Os", "-s", "-static", "-nostartfiles", "-xc", "-", "-o", shell], input=STAND_IN_SHELL.encode(), check=True)
    image = write_image(f"{cluster.folder}/stand-in", None, {"bin/sh": Entry(shell.read_bytes(), 0o755)}, Entrypoint=["/bin/sh"])
    cluster.skep("image", "import", "stand-in", image)
    write_files(cluster.folder, {"zeppelin/skep.yaml": ZEPPELIN, "zeppelin/Dockerfile": "FROM stand-in\n", "zeppelin/parts/word": "built"})
    cluster.skep("setting", "set", "volumes.shared", f"{cluster.data}/shared-volumes")
    cluster.skep("deploy", Path(cluster.folder, "zeppelin"), "--no-trial")
    cluster.skep("setting", "set", "volumes.shared", "/mnt/skep")


def use_sandboxes(cluster: Cluster, token: str) -> None:
    """One sandbox is saved and exits. The other waits, since no node has its label."""
    def post(path: str, **body: object) -> dict:
        return json.loads(send(cluster, "POST", path, json.dumps(body) if body else "", token=token))

    box = post("functions/zinc/sandboxes?subdirectory=acme", application="agents", name="first", tags="run=1")["invocation"]
    instance = wait_for(lambda: json.loads(send(cluster, "GET", f"invocations/{box}/sandbox", "", token=token)).get("instance"), "an instance")
    save = f"functions/zinc/sandboxes/save?sandbox={box}&instance={instance}&saved=week&for_ms={WEEK_MS}"
    wait_for(lambda: json.loads(send(cluster, "POST", save, "", token=token, key="week"))["done"], "the save")
    post("actions/invocation.cancel", name=box, args={"reason": "it has exited", "exit_code": "7"})
    cluster.deploy_python("zigzag", GREET, isolation="cell", sandbox="{max: 1}", placement="{require: {rack: none}}")
    post("functions/zigzag/sandboxes?ports=8000,8080", application="agents", name="second", tags="run=2")


def use_a_pool(cluster: Cluster) -> None:
    """A machine's hours and logs outlive the machine and its pool."""
    provider = Path(cluster.folder, "launcher/skep-provider-local")
    program = provider.read_text().replace("\nimport time\n", f"\nimport time\n{SLEEP_UNDER_FAKETIME}\n")
    provider.unlink()  # a link into the build
    provider.write_text(program)
    provider.chmod(0o755)
    cluster.skep("pool", "set", POOL, "--max", "1", "--idle", "1h", "--label", "shift=night")
    cluster.deploy_python("zodiac", 'def handle(p):\n    print("last night")\n', resources="{cpu: 100m}", scaling="{idle: 1s}",
                          placement="{require: {shift: night}}")
    cluster.skep("spawn", "zodiac", "--wait", timeout=180)
    # Cells and files have the true time, by which the log would have expired.
    (log,) = wait_for(lambda: glob.glob(f"{cluster.data}/machine.*/data/ended/*.log"), "the instance ends", 180)
    wait_for(lambda: not cluster.ps("zodiac"), "the leader knows of the end")
    os.remove(f"{log}.times")
    os.utime(log, (time.time() + YEARS_DAYS * 86400,) * 2)
    cluster.skep("pool", "set", POOL, "--idle", "1s")
    wait_for(lambda: not cluster.rows("pool", "show", POOL)[0]["machine_list"], "the machine leaves", 180)
    cluster.skep("pool", "delete", POOL, "--yes")
    assert b"last night" in cluster.skep("logs", "zodiac").stdout


def log_in(cluster: Cluster, name: str, *options: str) -> None:
    (sent,) = cluster.rows("invite", name, "--role", "invoker", "--in", "team", *options)
    home = Path(cluster.folder, name)
    home.mkdir()
    cluster.skep("login", sent["invitation"], env={**cluster.environ, "SKEP_CONTEXTS": str(home / "contexts.yaml")})


def fill_version_21(cluster: Cluster, token: str) -> None:
    """The layer of zinc's model is named by its lists, and the statistics have buckets."""
    write_files(cluster.folder, {"zenith/skep.yaml": ZENITH})
    cluster.skep("deploy", Path(cluster.folder, "zenith"), "--at-once")
    build_with_a_lock(cluster)
    use_a_pool(cluster)
    use_sandboxes(cluster, token)
    send(cluster, "POST", f"functions/greet/spawn?once=true&delay_ms={WEEK_MS // 2}", '{"name": "ten"}')
    log_in(cluster, "ann")
    cluster.skep("invite", "bob", "--role", "invoker", "--in", "team")
    for key, value in (("gateway.w2.names", "w2.example.org"), ("volumes.size", "1Gi"), ("cluster.architecture", "x86-64")):
        cluster.skep("setting", "set", key, value)


def log_version_21(cluster: Cluster, token: str) -> None:
    """These commands are in the log behind the snapshot."""
    log_in(cluster, "ida", "--for", "720h")
    (waiting,) = cluster.rows("sandbox", "list", "zigzag")
    send(cluster, "POST", "actions/sandbox.tag", json.dumps({"name": waiting["invocation"], "args": {"tags": "run=3"}}), token=token)
    forgotten = cluster.skep("spawn", "greet", "--data", '{"name": "eleven"}').stdout.decode().strip()
    cluster.skep("result", forgotten, "--wait")
    send(cluster, "DELETE", f"invocations/{forgotten}/result?forget=true", "", token=token)
    cluster.skep("backup", "create", Path(cluster.folder, "backup"), "--no-images")


def assign_a_port(cluster: Cluster) -> None:
    """This state of versions 20 and 21 comes first, because a cluster with a domain or single sign-on assigns no ports."""
    config = Path(cluster.data, "w1/config.yaml")
    config.write_text(re.sub(r"(?m)^functions:.*\n", "", config.read_text()))
    cluster.kill("w1")
    cluster.restart("w1")
    cluster.skep("setting", "set", "functions.ports", "8700-8799")
    cluster.deploy_python("page", GREET, web="{}")
    wait_for(lambda: ":8700/" in cluster.rows("function", "show", "page")[0].get("url", ""), "a port")
    write_files(cluster.folder, {"run/skep.yaml": "name: run\nserver: [cat]\n"})
    cluster.skep("deploy", Path(cluster.folder, "run"), "--no-trial", "--lease", "run")
    wait_for(lambda: ":8701/" in cluster.rows("function", "show", "run")[0].get("url", ""), "a run's port")
    send(cluster, "POST", "actions/lease.end", json.dumps({"name": "default/run"}))
    wait_for(lambda: "run" not in [row["name"] for row in cluster.rows("function", "list")], "the run ends")
    cluster.skep("setting", "set", "functions.ports", "")


def fill(cluster: Cluster) -> None:
    cluster.skep("pool", "set", POOL, "--max", "0")
    assign_a_port(cluster)
    cluster.deploy_python("greet", GREET, schedules='[{name: yearly, cron: "0 0 1 1 *"}]')
    cluster.skep("setting", "set", "tenant.dev.weight", "3")
    cluster.deploy_python("placed", GREET, resources="{gpu: {share: 250m}}",
                          placement="{prefer: {zone: a}, spread: zone, anti_affinity: [greet], priority: 7}")
    cluster.skep("setting", "set", "placement.policy", "best-fit")
    cluster.skep("namespace", "create", "team", "--owner", "olga")
    cluster.skep("role", "put", "support", "--may", "function.read,log.read")
    cluster.skep("access", "grant", "sam", "support", "--in", "team", "--for", "720h", "--reason", "a ticket")
    cluster.skep("user", "emergency", "eve")
    cluster.skep("token", "create", "ci", "--role", "invoker", "--in", "team")
    cluster.skep("secret", "set", "team/db", "--file", "-", input=b"the first value")
    cluster.deploy_python("team/keeper", GREET, secrets="[db]")
    for name in ("one", "two", "three"):
        cluster.skep("spawn", "greet", "--data", json.dumps({"name": name}), "--key", f"key-{name}", "--wait")
    cluster.skep("spawn", "greet", "--data", BIG, "--delay", "144h")
    fill_version_6(cluster)
    fill_version_7(cluster)
    fill_version_8(cluster)
    fill_version_9(cluster)
    fill_version_10(cluster)
    fill_version_11(cluster)
    fill_version_12(cluster)
    fill_version_13(cluster)
    fill_version_14(cluster)
    fill_version_15(cluster)
    fill_version_16(cluster)
    fill_version_17(cluster)
    fill_version_18(cluster)
    fill_version_19(cluster)
    fill_version_20(cluster)
    token = cluster.skep("token", "personal").stdout.decode().strip()
    fill_version_21(cluster, token)

    def has_snapshot() -> bool:
        """Whether a snapshot-TERM-INDEX-TIME holds all of the above. The commands repeat a value, so the audit log only counts them."""
        send(cluster, "POST", "actions/setting.set", json.dumps({"name": "isolation.interval", "args": {"value": "60s"}}), times=200)
        return any(int(path.split("-")[-2]) > 1000 for path in glob.glob(f"{cluster.data}/s1/data/raft/snapshot-*.meta"))

    wait_for(has_snapshot, "a state snapshot", 120)
    cluster.skep("setting", "set", "isolation.interval", "7m")
    cluster.skep("secret", "set", "team/db", "--file", "-", input=b"the second value")
    cluster.skep("user", "suspend", "sam")
    log_version_21(cluster, token)


def plain(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
    """Without what differs by the machine that made it, and without certificates."""
    if "/pki" in entry.name or "ballast" in entry.name:
        return None
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = ""
    entry.mtime = 1767225600
    return entry


def main() -> None:
    faketime = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")[0]
    cluster = Cluster(1, 1, os.path.abspath(BIN), gvisor=False, pool=POOL)
    cluster.environ |= {"LD_PRELOAD": faketime, "FAKETIME": f"+{YEARS_DAYS}d", "FAKETIME_DONT_FAKE_MONOTONIC": "1",
                        "DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}
    try:
        cluster.start()
        cluster.configure_raft("s1", "snapshot_entries: 1024")
        cluster.kill("s1")
        with contextlib.chdir(cluster.folder):
            cluster.restart("s1")
        wait_for(cluster.leader, "a leader")
        fill(cluster)
        version = cluster.status()[0]["cluster_version"]
        os.kill(cluster.pid("s1"), 15)
        wait_for(lambda: "event=stopped" in cluster.log("s1"), "the scheduler has stopped")
        path = os.path.join(os.path.dirname(os.path.abspath(__file__)), f"version_{version}.tar.xz")
        with tarfile.open(path, "w:xz") as tar:
            tar.add(f"{cluster.data}/s1/data", "data", filter=plain)
            tar.add(f"{cluster.data}/cluster.key", "cluster.key", filter=plain)
            tar.add(f"{cluster.folder}/backup", "backup", filter=plain)
            tar.add(f"{cluster.data}/ca/ca.crt", "backup-ca.crt", filter=plain)
        print(f"made {path}, {os.path.getsize(path)} bytes", file=sys.stderr)
    finally:
        cluster.remove()


if __name__ == "__main__":
    main()
