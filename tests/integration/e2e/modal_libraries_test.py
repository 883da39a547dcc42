"""Libraries from PyPI that use Modal as a backend run without an edit.

They reach only the cluster's gateway. The build steps and sandboxes that they create have the network of any function.
"""

import json
import os
import pathlib
import urllib.parse

from cluster import ClusterCase, run
from host_python import INSTALL_SECONDS, NO_TELEMETRY
from projects import write_files

HERE = pathlib.Path(__file__).resolve().parent
ONLY_PORT = HERE.parents[1] / "lib/only_port.py"
CONSTRAINTS = HERE / "modal_libraries/constraints.txt"
SWE_REX = "swe-rex==1.4.0"
# SWE-ReX imports aiohttp and boto3 without requiring them. The alias must win over Modal's client.
PACKAGES = (SWE_REX, "harbor[modal]==0.26.0", "modal==1.7.1", "aiohttp", "boto3")
QUIET = {**NO_TELEMETRY, "HARBOR_TELEMETRY": "0", "LITELLM_LOCAL_MODEL_COST_MAP": "True", "AWS_EC2_METADATA_DISABLED": "true"}
TASK = {
    "task.toml": 'schema_version = "1.4"\n[environment]\nbuild_timeout_sec = 1800.0\n',
    "instruction.md": "Write the word of /app/word into /app/answer.\n",
    "environment/Dockerfile": "FROM skep:bookworm\nWORKDIR /app\nRUN echo honey >word\n",
    "solution/solve.sh": "#!/bin/bash\ncp word answer\n",
    "tests/test.sh": "#!/bin/bash\ngrep -cx honey /app/answer >/logs/verifier/reward.txt\n",
}


class Libraries(ClusterCase):
    AGENTS = 1

    @classmethod
    def prepare(cls):
        cls.folder = pathlib.Path(cls.cluster.folder, "user")
        cls.programs = cls.folder / "python/bin"
        cls.cluster.environ["XDG_CACHE_HOME"] = str(cls.folder / "cache")
        uv = pathlib.Path(cls.cluster.programs).resolve().parent / "lib/skep/uv"
        environ = {**cls.cluster.environ, "TMPDIR": cls.cluster.folder}  # uv leaves a lock file there.
        for words in (["micromamba", "create", "-y", "-r", cls.folder / "mamba", "-p", cls.programs.parent, "-c", "conda-forge", "python=3.13"],
                      [uv, "pip", "install", "--python", cls.programs / "python", "--only-binary=:all:", "--constraints", CONSTRAINTS, *PACKAGES]):
            done = run(words, timeout=INSTALL_SECONDS, env=environ, text=True)
            if done.returncode != 0:
                raise AssertionError(done.stderr)

    def as_modal(self, program, *words):
        url = json.loads(pathlib.Path(self.cluster.contexts).with_name("web.json").read_text())["url"]
        environ = {**self.cluster.environ, **QUIET, "SKEP_URL": url, "HOME": str(self.folder), "PATH": f"{self.programs}:{os.environ['PATH']}",
                   "SKEP_ALLOW_SHARED_KERNEL": "1"}
        command = ["python3", ONLY_PORT, urllib.parse.urlsplit(url).port, os.path.join(self.cluster.programs, "skep"), "as-modal", program, *words]
        done = run(command, timeout=INSTALL_SECONDS, env=environ, cwd=self.folder, text=True)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        self.assertEqual(self.cluster.rows("sandbox", "list"), [])
        return done.stdout

    def test_swe_rex_runs_a_session(self):
        write_files(self.folder / "rex", {"Dockerfile": f"FROM skep:bookworm\nRUN pip install --break-system-packages {SWE_REX}\n"})
        self.assertIn("results: honey honey 3\n", self.as_modal("python", HERE / "modal_libraries/rex_session.py", "rex/Dockerfile"))

    def test_harbor_runs_a_task(self):
        write_files(self.folder / "task", TASK)
        said = self.as_modal("harbor", "run", "--path", "task", "--agent", "oracle", "--env", "modal", "--jobs-dir", "jobs")
        self.assertEqual([path.read_text() for path in self.folder.glob("jobs/*/*/verifier/reward.txt")], ["1\n"], said)
