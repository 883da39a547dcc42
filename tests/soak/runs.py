"""Temporary applications: skep run of a Python file, to its end or until SIGKILL."""

import json
import pathlib
import re
import shutil
import signal
import tempfile

from app import rows
from interruptions import INTERRUPTIONS, Interrupted, check_exit
from record import eventually, expect

PROGRAM = pathlib.Path(__file__).with_name("temporary_app.py")
ANSWERS = re.compile(r"^answers: (.*)\n", re.M)
INTERRUPTION = re.compile(rf"^skep\S*\.({'|'.join(e.__name__ for e in INTERRUPTIONS)}):", re.M)


def _execute(app, name, word, killed):
    """Returns the exit code and the output."""
    with tempfile.TemporaryDirectory(dir=app.cluster.folder) as folder:
        log = pathlib.Path(folder, "log")
        env = {**app.cluster.environ, "WORD": word, "TMPDIR": folder, "XDG_CACHE_HOME": folder}
        words = ["run", "--in", app.namespace, "--name", name, shutil.copy(PROGRAM, folder),
                 "--text", name, *["--stay"] * killed]
        with open(log, "ab") as out:
            process = app.cluster.start_skep(*words, env=env, cwd=folder, stdout=out, stderr=out)

        def is_over():
            return process.poll() is not None or (killed and ANSWERS.search(log.read_text()))

        try:
            eventually(is_over, f"skep run of {app.name(name)}")
        except AssertionError as error:
            raise AssertionError(f"{error}; it printed {log.read_text()[-2000:]!r}") from None
        finally:
            process.kill()
            process.wait()
        return process.returncode, log.read_text()


def run_app(app, text, killed):
    """The final checks find what the lease of a killed or interrupted run has not deleted."""
    name, word = text.replace("_", "-"), f"{text} of {app.namespace}"
    code, output = _execute(app, name, word, killed)
    assert "Traceback" not in output or INTERRUPTION.search(output), output
    if not (killed and code == -signal.SIGKILL):
        check_exit(f"run {app.name(name)}", code, output)
    answers = json.loads(ANSWERS.search(output)[1])
    function = answers[0][-1]
    assert function.startswith(app.name(f"{name}-")), f"another function has answered: {answers}"
    expect(answers, [[name.upper() + end, word, function] for end in ("", " SPAWNED")], "answers")
    if not killed and function in [row["name"] for row in rows(app.cluster, "function", "list")]:
        raise Interrupted("not deleted at its end")
