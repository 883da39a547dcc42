"""The work of the Python package: a deployed application, and the sandboxes of Sandbox.create."""

import json
import os
import pathlib
import random
import shutil
import sys

from app import insist
from cluster import DONE, run
from interruptions import Interrupted
from laptop import CLIENT
from record import PATIENCE_SECONDS, expect
from roots import BASE

HERE = pathlib.Path(__file__).parent


def _run_program(app, *args):
    """Returns the answer of a program of client_programs.py."""
    environ = {**app.cluster.environ, "PYTHONPATH": str(CLIENT), "SKEP_NAMESPACE": app.namespace,
               "SKEP_PROGRAM": os.path.abspath(os.path.join(app.cluster.programs, "skep"))}
    done = run([sys.executable, "-B", HERE / "client_programs.py", *args], env=environ, text=True, timeout=PATIENCE_SECONDS)
    assert done.returncode == DONE, f"{args}: {done.stderr[-2000:]}"
    outcome = json.loads(done.stdout.splitlines()[-1])
    if "interrupted" in outcome:
        raise Interrupted(outcome["interrupted"])
    return outcome["answer"]


class Office:
    """The application of deployed_app.py."""

    def __init__(self, app):
        self.app, self.version = app, 0  # the highest that was sent
        self.names = [app.name(f"office-{function}") for function in ("write", "read", "signer")]
        self._folder = pathlib.Path(app.cluster.folder, "code", app.name("office"))
        self._folder.mkdir(parents=True)
        self._written = []  # the acknowledged letters

    def deploy(self, *options):
        self.version += 1
        (self._folder / "built.py").write_text(f"NAMESPACE, VERSION = {(self.app.namespace, self.version)!r}\n")
        insist(self.app.cluster, "deploy", shutil.copy(HERE / "deployed_app.py", self._folder), "--in", self.app.namespace, *options,
               env={**self.app.cluster.environ, "PYTHONDONTWRITEBYTECODE": "1"})

    def piece(self, text):
        """Returns the versions of the parent and its children."""
        earlier = random.choice(self._written or [text])
        answer = _run_program(self.app, "letter", text, earlier)
        wanted = [[f"{name}, {title} of {self.app.namespace}" for title in ("clerk", "head")] for name in (text, earlier)]
        expect(answer["letters"], wanted, "the entries of the Dict")
        assert all(1 <= version <= self.version for version in answer["versions"]), f"a version that was never deployed: {answer}"
        self._written.append(text)
        return answer["versions"]


class Workshop:
    """Both namespaces use the same names for their sandboxes. The final checks find the saves that do not expire."""

    def __init__(self, app):
        self.app = app
        self._context = pathlib.Path(app.cluster.folder, "code", app.name("workshop"))
        self._context.mkdir(parents=True)
        (self._context / "Dockerfile").write_text(f"FROM {BASE}\n")

    def piece(self, name):
        text = f"{name} of {self.app.namespace}"
        expect(_run_program(self.app, "workshop", name, text, self._context),
               {"page": f"{text}\n", "tagged": [True], "end": ["ends\n", 7], "copied": f"{text}\n"}, "what the sandboxes have shown")
