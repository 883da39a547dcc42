"""Types the README's model as it stands there, with the real packages and weights."""

import os
import re

from host_python import INSTALL_SECONDS
from transcripts import MASKS, ROOT
from tutorials_test import OwnCluster

# How this machine reaches package indexes and the model hub.
DOWNLOAD_SETTINGS = ("HF_", "PIP_", "UV_", "SSL_", "REQUESTS_", "HTTP", "NO_PROXY", "SKEP_DEBIAN")
PERSONAL_SETTINGS = ("HF_TOKEN", "HF_TOKEN_PATH", "HF_HOME", "HF_HUB_CACHE")
DEPLOY_LINES_MAX = 20
SLOW_STEP = re.compile(r", \d+ s(: | left$|$)")  # How many progress lines there are depends on the machine.
SLOW_OUTPUT = re.compile(r"(?ms)^skep: this step is slow.*?(?=^(packages\.\w+|search\.py:\d+): (?!running,|installing,)|^uploaded )")


class Readme(OwnCluster):
    MASKS = (*MASKS, (r"\b(cold|restored|standby) [01]/1\b", "ORIGIN CALLS"))
    RETURN_SECONDS = INSTALL_SECONDS
    VARIABLES = {name: value for name, value in os.environ.items()
                 if name.upper().startswith(DOWNLOAD_SETTINGS)
                 and name not in PERSONAL_SETTINGS} | {"HF_HUB_DISABLE_TELEMETRY": "1"}

    def enter(self, command):
        code, output = super().enter(command)
        if command.startswith("skep deploy"):
            self.deploy_output = output
        return code, output

    def test_the_model_gets_a_snapshot_and_answers_and_spreads(self):
        self.check("skep dev --detach", "...\n")
        self.follow("README.md", "Deploy a cluster")
        self.follow("README.md", "Scale a model across nodes")
        lines = [line for line in SLOW_OUTPUT.sub("", self.deploy_output).splitlines() if not SLOW_STEP.search(line)]
        self.assertLessEqual(len(lines), DEPLOY_LINES_MAX, self.deploy_output)
        self.assertNotRegex(self.deploy_output, r"index \d")
        # e2e_operate runs this exercise, which takes half a minute.
        exercise = re.search(r"(?m)^\$ skep exercise run (.*)", (ROOT / "README.md").read_text(encoding="utf-8"))[1]
        self.check(f"skep exercise plan {exercise}", "...\n")
        self.check("skep dev stop", "...\n")
        self.assert_nothing_is_left()
