"""Types the README's model as it stands there, with the real packages and weights."""

import os

from host_python import INSTALL_SECONDS
from tutorials_test import OwnCluster

# How this machine reaches package indexes and the model hub.
DOWNLOAD_SETTINGS = ("HF_", "PIP_", "UV_", "SSL_", "REQUESTS_", "HTTP", "NO_PROXY", "SKEP_DEBIAN")
PERSONAL_SETTINGS = ("HF_TOKEN", "HF_TOKEN_PATH", "HF_HOME", "HF_HUB_CACHE")


class Readme(OwnCluster):
    RETURN_SECONDS = INSTALL_SECONDS
    VARIABLES = {name: value for name, value in os.environ.items()
                 if name.upper().startswith(DOWNLOAD_SETTINGS)
                 and name not in PERSONAL_SETTINGS} | {"HF_HUB_DISABLE_TELEMETRY": "1"}

    def test_the_model_gets_a_snapshot_and_answers(self):
        self.check("skep dev --detach", "...\n")
        self.follow("README.md", "A model in one file")
        self.check("skep dev stop", "...\n")
        self.assert_nothing_is_left()
