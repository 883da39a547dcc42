"""Builds from the manifest's steps and from a Dockerfile.

Both namespaces build the same steps from the same files. Only $BUILT_IN differs, which is not part
of a cache key, so a layer from the other namespace's cache shows."""

import json
import re

from interruptions import DISK_ERROR, check_exit
from record import PATIENCE_SECONDS, eventually, expect
from roots import BASE, Shell

# A step that runs again writes another stamp. The last step sleeps, so that faults meet it.
FIRST = "rm /srv/base; echo $BUILT_IN >/srv/first; head -c 16 /dev/urandom | md5sum >/srv/{}"
LAST = "sleep 2; echo $BUILT_IN $(tr a-z A-Z </srv/input) >>/srv/last"
STEPS = [FIRST.format("steps"), {"copy": "input", "to": "/srv/input"}, LAST]
DOCKERFILE = f"FROM {BASE}\nRUN {FIRST.format('dockerfile')}\nCOPY input /srv/input\nRUN {LAST}\n"
SETTINGS = {"steps": {"build": {"steps": STEPS}}, "dockerfile": {"image": "./Dockerfile"}}
STEP_FAILED = re.compile(r"failed with exit code (?!137|143)")  # but not by SIGKILL or SIGTERM


class Build(Shell):
    def __init__(self, app, form):
        super().__init__(app, form, **SETTINGS[form])
        if form == "dockerfile":
            (self.folder / "Dockerfile").write_text(DOCKERFILE)
        self._form, self._stamp = form, None
        self._possible = []  # the input of the last acknowledged deploy, and those sent since

    def piece(self, text, number):
        """Builds a changed project, and then the same again. Either deploy is remote, in turns."""
        (self.folder / "input").write_text(f"{text}\n")
        self._possible.append(text)
        revision, cached = self._deploy(remote=number % 2 == 1)
        self._possible = [text]
        assert cached[0] or self._stamp is None, "the unchanged first step has run again"
        self.await_current()
        expect(self._deploy(remote=number % 2 == 0), (revision, [True] * len(STEPS)),
               "the revision and the cached steps of an unchanged project")

    def await_current(self):
        eventually(lambda: self._input() in self._possible, f"{self.name} has {self._possible}")

    def _deploy(self, remote):
        done = self.app.cluster.skep(
            "deploy", self.folder, "--no-trial", "-o", "json", *["--remote"] * remote,
            f"--build-env=BUILT_IN={self.app.namespace}",
            check=False, text=True, timeout=PATIENCE_SECONDS)
        assert not STEP_FAILED.search(done.stderr) or DISK_ERROR.search(done.stderr), done.stderr
        check_exit(f"deploy {self.name}", done.returncode, done.stderr)
        answer = json.loads(done.stdout)
        return answer["revision"], [step["cached"] for step in answer["steps"]]

    def _input(self):
        """Returns the input of the image that answers. All its layers must belong to that input."""
        space = self.app.namespace
        text, stamp, *rest = self.lines(f"cd /srv; cat input {self._form} first last; ls")
        names = sorted(["input", self._form, "first", "last"])
        expect(rest, [space, f"{space} {text.upper()}", *names], "the built files")
        self._stamp = self._stamp or stamp
        expect(stamp, self._stamp, "the stamp of the cached step")
        return text
