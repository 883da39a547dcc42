"""The application that runs.py gives to skep run."""

import json
import os
import signal

import skep

app = skep.App("temporary")
secret = skep.Secret.from_dict({"WORD": os.environ.get("WORD", "")})


@app.function(cpu=0.05, memory=128, max_containers=1, timeout=3600, secrets=[secret])
def shout(text):
    if text is None:
        signal.pause()
    return [text.upper(), os.environ["WORD"], os.environ["SKEP_FUNCTION"]]


@app.local_entrypoint()
def main(text: str, stay: bool = False):
    """With `stay`, neither this program nor its last invocation ends by itself."""
    answers = [shout.remote(text), shout.spawn(f"{text} spawned").get()]
    if stay:
        shout.spawn(None)
    print("answers:", json.dumps(answers))
    if stay:
        signal.pause()
