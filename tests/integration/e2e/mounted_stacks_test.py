"""A built image on its nodes: the step's root, snapshots, standby instances and adoption, in a cell and under gVisor."""

import glob
import os
import pathlib
import signal
import unittest

from build_steps_test import busybox_files
from builders import BUILD_SECONDS, BuilderCase
from cluster import wait_for
from debian_images import write_image
from projects import write_files

DOCKERFILE = """
FROM tiny:1 AS tools
RUN mkdir -p /etc /old && echo app:x:7:8::/home/app:/bin/sh >/etc/passwd && echo staff:x:9:app >/etc/group
RUN echo one >/old/a && ln /old/a /old/b && chmod 4755 /old/a && touch -d @1000 /old/a /gone
FROM scratch
COPY --from=tools / /
COPY --chown=app text /home/app/
RUN --mount=type=cache,target=/tmp/cache,uid=7 mv /old /new && rm /gone && echo cached >/tmp/cache/file
USER app
RUN --mount=type=cache,target=/tmp/cache,uid=7 --mount=source=text,target=/in/text \\
    echo $(id -u; id -G; cat /tmp/cache/file /in/text; env | cut -d= -f1 | grep -v '^PIP_\\|LD_PRELOAD\\|APT' | sort) >~/seen
"""
LOOK = "cat /home/app/seen /new/b; stat -c %a:%h:%Y /new/a; for f in /old /gone /in /.skep /tmp/cache; do test ! -e $f || echo $f; done"
SEEN = "7 8 9 cached context HOME PATH PWD SHLVL\none\n4755:2:1000\n"
DEADLINE = 120


class Stacks(BuilderCase):
    AGENTS, GVISOR = 1, True

    @classmethod
    def prepare(cls) -> None:
        super().prepare()
        cls.cluster.skep("image", "import", "tiny-1", write_image(f"{cls.cluster.folder}/tiny", None, busybox_files()))

    def build(self, name: str, settings: str, more: str = "") -> None:
        """The function is a web server whose page runs LOOK."""
        folder = pathlib.Path(self.cluster.folder, name)
        manifest = f"name: {name}\nimage: ./Dockerfile\nweb: {{ready: port}}\nresources: {{cpu: 200m, memory: 128Mi}}\n{settings}"
        server = 'COPY --chmod=755 page /www/cgi-bin/index.cgi\nEXPOSE 80\nCMD ["httpd", "-f", "-p", "127.0.0.1:80", "-h", "/www"]\n'
        page = f"#!/bin/sh\nprintf 'Content-Type: text/plain\\r\\n\\r\\n'\n{LOOK}\n"
        steps = DOCKERFILE.replace("/etc/group", f"/etc/group # {name}")  # No other function has cached them.
        write_files(folder, {"skep.yaml": manifest, "Dockerfile": steps + more + server, "text": "context\n", "page": page})
        self.cluster.skep("deploy", folder, timeout=BUILD_SECONDS)

    def origin(self, name: str) -> str:
        wait_for(lambda: not self.cluster.ps(name), f"{name} has no instance", DEADLINE)
        answer = self.cluster.call_json(name)
        self.assertEqual(answer["output"], SEEN)
        return answer["origin"]

    def standbys_check(self, isolation: str) -> None:
        name = f"in-{isolation}"
        for root in "writable", "read-only":
            self.build(name, f"isolation: {isolation}\nroot: {root}\nsnapshot: memory\nafter_restore: [true]\nscaling: {{idle: 300ms}}\n")
            wait_for(lambda: self.origin(name) == "standby", f"a standby with a {root} root", DEADLINE)
            self.cluster.skep("function", "delete", name, "--yes")

    def test_a_standby_has_the_whole_stack_in_a_cell(self) -> None:
        self.standbys_check("cell")

    @unittest.skipIf(not os.path.exists("/usr/bin/runsc"), "no runsc")
    def test_a_standby_has_the_whole_stack_under_gvisor(self) -> None:
        self.standbys_check("gvisor")

    def test_an_adopted_instance_keeps_each_image_of_its_stack(self) -> None:
        self.build("deep", "scaling: {min: 1}\n", "".join(f"RUN touch /tmp/{n}\n" for n in range(10)))
        self.assertEqual(self.cluster.call("deep").decode(), SEEN)
        wait_for(lambda: len(self.cluster.ps()) == 1, "only the function runs")
        instance = self.cluster.ps("deep")[0]["instance"]
        self.cluster.kill("n1", signal.SIGKILL)
        self.cluster.restart("n1")
        self.assertEqual(self.cluster.call("deep").decode(), SEEN)
        self.assertEqual([row["instance"] for row in self.cluster.ps("deep")], [instance])
        below = os.path.getsize(f"{self.cluster.data}/n1/data/instances/{instance}/stacked") // 32
        self.assertGreater(below, 10)
        wait_for(lambda: len(glob.glob(f"{self.cluster.vault('n1')}/images/*.mnt")) == below + 1, "the agent has unmounted all other images")
