"""Programs that use the Python package, which has one namespace for each process.

    client_programs.py NAME ARGUMENT...

prints the program's answer as JSON, or the error that has interrupted the program."""

import json
import pathlib
import sys
import urllib.error
import urllib.request

import skep

# A failed build is a deploy that has exited with 1.
INTERRUPTIONS = (skep.Busy, skep.Canceled, skep.Crashed, skep.Gone, skep.NotEnded, skep.Timeout, skep.Unknown, skep.Unreachable,
                 skep.exception.ImageBuildError)
SMALL = {"cpu": 0.05, "memory": 128, "timeout": 120, "manifest": {"isolation": "cell"}}
SERVE = 'echo "$1" >/srv/page; httpd -p 8000 -h /srv; echo serves; read code; echo ends; exit $code'


class Interrupted(Exception):
    pass


def letter(text, earlier):
    """Writes a letter, and reads it and an earlier letter."""
    versions = skep.Function.from_name("office", "write").remote(text)
    read = skep.Function.from_name("office", "read")
    return {"versions": versions, "letters": [read.spawn(name).get() for name in (text, earlier)]}


def fetch(box, path):
    url = box.tunnels()[8000].url + path
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=30) as response:
            return response.read().decode()
    except urllib.error.HTTPError as error:
        if error.code == 403 and box.poll() is not None:
            raise Interrupted("the sandbox has ended") from None
        if error.code not in (502, 503, 504):
            raise
        raise Interrupted(f"status {error.code}") from None
    except OSError as error:
        raise Interrupted(type(error).__name__) from None


def workshop(name, text, context):
    """A named sandbox serves a page through a tunnel, and ends with its entry point. Another starts from its files."""
    image = skep.Image.from_dockerfile(pathlib.Path(context, "Dockerfile"), context_dir=context)
    app = skep.App.lookup("workshop", create_if_missing=True)
    with skep.Sandbox.create("sh", "-c", SERVE, "sh", text, app=app, name=name, image=image, encrypted_ports=[8000], **SMALL) as box:
        if next(box.stdout, None) is None:
            raise Interrupted("the sandbox has ended")
        box.set_tags({"text": text})
        page = fetch(box, "/page")
        snapshot = box.snapshot_filesystem(ttl=150)
        tagged = [found.object_id == box.object_id for found in skep.Sandbox.list(tags={"text": text})]
        box.stdin.write("7\n")
        box.stdin.drain()
        last_words = box.stdout.read()
        box.wait()
    with skep.Sandbox.create("cat", "/srv/page", app=app, image=snapshot, **SMALL) as copy:
        copied = copy.stdout.read()
        copy.wait()
    if 137 in (box.returncode, copy.returncode):
        raise Interrupted("a sandbox was killed")
    return {"page": page, "tagged": tagged, "end": [last_words, box.returncode], "copied": copied}


def main(name, *args):
    try:
        return {"answer": {"letter": letter, "workshop": workshop}[name](*args)}
    except (Interrupted, *INTERRUPTIONS) as error:
        return {"interrupted": str(error) if isinstance(error, Interrupted) else type(error).__name__}


if __name__ == "__main__":
    print(json.dumps(main(*sys.argv[1:])))
