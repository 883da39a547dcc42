"""Many sandboxes with their own saves and subdirectories, and renewals, across a leader change and a restart of the agent."""

import json
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from buildah import busybox_files
from cluster import FAILED, USAGE, run, wait_for
from debian_images import write_image
from sandboxes_test import CLIENTS, OPEN, SMALL, SandboxCase, Terminal, skep

VOLUMES = "{/v: {shared: data, subdirectory: required}, /c: {cache: tools, size: 16Mi, subdirectory: owner}}"


class Options(SandboxCase):
    SCHEDULERS, AGENTS = 3, 2

    def test_each_sandbox_gets_its_own_root_and_directory(self) -> None:
        cluster, spaces = self.cluster, ("shop", "lab")
        cluster.skep("image", "import", "tiny", write_image(f"{cluster.folder}/tiny", None, busybox_files()))
        for space in spaces:
            cluster.skep("namespace", "create", space)
            cluster.deploy_files(f"{space}/box", {}, command="[sh]", image="tiny", isolation="cell", sandbox="{max: 50}", volumes=VOLUMES,
                                 resources="{cpu: [10m, 1], memory: 48Mi}")
            for name in "abc":
                with self.client.function(f"{space}/box").sandbox(subdirectory=name) as box:
                    box.run(f"echo {space} {name} | tee /etc/mark /v/{name} /c/{name}", check=True)
                    box.save(name)

        def visit(n: int) -> None:
            space, saved, name = spaces[n % 2], "abc"[n % 3], "abc"[n // 3 % 3]
            if n == 30:
                cluster.transfer(cluster.followers()[0])
            with self.client.function(f"{space}/box").sandbox(saved=saved, subdirectory=name) as box:
                done = box.run(f"cat /etc/mark /v/*; ls /c | grep -vx {name}")
                self.assertEqual(done.stdout.decode(), f"{space} {saved}\n{space} {name}\n")

        with ThreadPoolExecutor(20) as threads:
            list(threads.map(visit, range(60)))

    def test_a_sandbox_runs_the_revision_that_it_names(self) -> None:
        cluster, show = self.cluster, ["sh", "-c", "echo $(cat version /v/*) $WORD $KEY"]
        for age in ("old", "new"):
            cluster.skep("secret", "set", age, "--file", "-", input=f"{age}-secret".encode())
            cluster.skep("volume", "put", age, "-", "/file", input=f" {age}-volume".encode())
            cluster.deploy_files("shop", {"version": f"{age}-code"}, command="[cat, version]", env=f"{{WORD: {age}-env}}", secrets=f"[{{name: {age}, env: KEY}}]",
                                 volumes=f"{{/v: {{shared: {age}}}}}", release="{steps: [0%], hold: yes}", **SMALL)
        release = cluster.rows("release", "status", "shop")[0]
        old, new = release["old_revision"][:12], release["revision"][:12]
        told = "skep: shop has a release in progress; running "
        python = {**self.as_client, "PYTHONPATH": str(CLIENTS / "python")}
        for program, environ in (([f"{cluster.programs}/skep"], cluster.environ), ([f"{cluster.programs}/skep"], self.as_client),
                                 ([sys.executable, "-B", "-m", "skep"], python)):
            for options, age, said in (([], "old", f"revision {old}, not its"), (["--revision", new], "new", "its")):
                done = run([*program, "exec", "shop", *options, "--", *show], input=b"", env=environ)
                self.assertEqual((done.stdout.decode(), done.stderr.decode()),
                                 (f"{age}-code {age}-volume {age}-env {age}-secret\n", f"{told}{said} canary revision {new}\n"))
        script = f"""import {{ fn }} from {json.dumps(str(CLIENTS / "node/skep.mjs"))};
            const box = await fn("shop").sandbox({{ revision: "{new}" }});
            process.stdout.write((await box.run("cat version")).stdout);
            await box.close();"""
        self.assertEqual(run(["node", "--input-type=module"], input=script.encode(), env=cluster.environ).stdout, b"new-code")
        with self.client.function("shop").hold(revision=new) as held:
            cluster.transfer(cluster.followers()[0])
            self.assertEqual((held.revision[:12], held.call()), (new, b"new-code"))
        self.fails(USAGE, "exec", "shop", "--revision", "", "true", says="--revision needs the first digits")
        cluster.skep("release", "abort", "shop")
        self.fails(FAILED, "shell", "shop", "--revision", new, says=f"revision {new} is neither the current revision of shop nor its canary")
        self.assertEqual(cluster.skep("exec", "shop", "--revision", old, "true").stderr, b"")

    def test_a_renewal_survives_the_leader_and_the_agent(self) -> None:
        with self.tools.sandbox(timeout="10s") as box:
            first_end = time.monotonic() + 11
            box.renew("1h")
            self.cluster.transfer(self.cluster.followers()[0])
            box.run("true")
            node = self.held()[0]["node"]
            wait_for(lambda: time.monotonic() > first_end, "the first timeout has passed")
            self.cluster.kill(node)
            self.cluster.restart(node)
            self.assertEqual(box.run("sleep 1").code, 0)
            self.assertRegex(self.cluster.skep("sandbox", "list").stdout.decode(), r"running .* 5\dm")
            box.renew("1ms")
            self.assertRaisesRegex(skep.Gone, "its timeout has passed", box.run, "sleep 600")


class OneNode(SandboxCase):
    AGENTS = 1

    def test_a_handler_with_a_subdirectory_takes_no_standby_instance_or_snapshot(self) -> None:
        code = "import os\nAT_IMPORT = os.path.isdir('/v')\ndef handle(_): return [AT_IMPORT, os.path.isdir('/v')]\n"
        self.cluster.deploy_python("warm", code, **OPEN, snapshot="memory", volumes="{/v: {shared: warm, subdirectory: required}}")
        warm = self.client.function("warm")
        self.assertEqual(warm.call(), [False, False])
        wait_for(lambda: self.cluster.metric("skep_agent_standby_instances", "n1") > 0, "a standby instance", 90)
        with warm.hold(subdirectory="ann") as held:
            self.assertEqual(held.call(), [True, True])

    def test_the_python_command_enters_a_sandbox_whose_save_failed(self) -> None:
        program, environ = [sys.executable, "-B", "-m", "skep"], {**self.as_client, "PYTHONPATH": str(CLIENTS / "python")}

        def execute(*words: str) -> subprocess.CompletedProcess[bytes]:
            return run([*program, "exec", *words], input=b"", env=environ)

        refused = execute("tools", "--save-as", "No/Name", "echo", "ran")
        self.assertEqual((refused.returncode, refused.stdout), (2, b""))
        self.cluster.skep("setting", "set", "namespaces.images", "8Mi")
        self.assertIn(b"stays open", execute("tools", "--save-as", "work", "--", "sh", "-c", "head -c 4M /dev/urandom >large").stderr)
        with self.client.attach(self.tools.sandboxes()[0].id) as box:
            saved = execute(box.id, "--save-as", "work", "rm", "large")
            self.assertEqual(saved.returncode, 0, saved.stderr)
            with Terminal([*program, "exec", box.id, "--", "sh", "-c", "echo $$ >pid; echo up; exec sleep 600"], environ) as terminal:
                terminal.type("", "up")
                terminal.process.terminate()
                wait_for(lambda: box.run("kill -0 $(cat pid)").code != 0, "the command's end")
