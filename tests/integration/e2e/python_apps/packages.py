"""Python packages in layers and in build steps. python_images_test.py runs it."""

import importlib
import os
import shutil
import subprocess
import sys

import skep

app = skep.App("packages")
debian = skep.Image.debian_slim("3.11").apt_install("libacl1-dev")


def find(module):
    return importlib.import_module(module).__file__, bool(shutil.which("uv"))


wheel = app.function(name="wheel", image=debian.pip_install("idna"))(find)
# This version has no wheel, and needs the Debian package's header.
source = app.function(name="source", image=debian.pip_install("pylibacl==0.6.0"))(find)


@app.function(image=skep.Image.debian_slim("3.11").pip_install("six"))
def replace():
    show = [sys.executable, "-c", "import six; print(six.__version__, end='')"]
    before = subprocess.check_output(show, text=True)
    subprocess.run(["pip", "install", "-q", "six==1.14.0"], check=True, capture_output=True)
    assert os.environ["MODAL_TASK_ID"] == os.environ["SKEP_INSTANCE"]
    return f"{before} {subprocess.check_output(show, text=True)}"


@app.local_entrypoint()
def main():
    (in_layer, has_uv), (in_image, _) = wheel.remote("idna"), source.remote("posix1e")
    assert in_layer.startswith("/opt/packages/") and has_uv, in_layer
    assert in_image.startswith("/usr/local/"), in_image
    assert replace.remote().endswith(" 1.14.0")
    print("PASS")
