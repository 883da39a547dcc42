"""Each kind of image step, in its order. python_images_test.py runs it."""

import os
import pathlib
import socket
import subprocess
import sys

import skep

HERE = pathlib.Path(__file__).parent
weights = skep.Volume.from_name("weights", create_if_missing=True)
FACTOR = 2


def download(count):
    import six

    pathlib.Path("/weights/table").write_text(f"{count * FACTOR} {os.environ['TOKEN']} {six.__version__} {os.urandom(4).hex()}")


built = (
    skep.Image.debian_slim("3.11")
    .apt_install("figlet")
    .pip_install("six==1.15.0")
    .env({"PATH": "/app/bin:$PATH"})
    .workdir("/app")
    .add_local_file(HERE / "data/word.txt", "/app/", copy=True)
    .run_commands("false; mkdir bin", "python -c 'import six; print(six.__version__)' >first", "ln -s /usr/bin/figlet bin/banner")
    .uv_pip_install("six==1.16.0")
    .dockerfile_commands("COPY data/*.txt /opt/copied/")
    .run_function(download, args=[21], volumes={"/weights": weights}, secrets=[skep.Secret.from_dict({"TOKEN": "for-the-build"})])
    .add_local_dir(HERE / "data", "/app/data", ignore=["**/*.tmp"])
)
# These two steps have no common resolution.
layered = skep.Image.debian_slim("3.11").pip_install("python-dateutil==2.9.0").pip_install("six==1.4.0")
other_python = skep.Image.debian_slim("3.12").pip_install("six==1.15.0").run_commands("pip install six==1.16.0 && python -c 'import six'")
app = skep.App("images")


@app.function(image=built, volumes={"/usr/share/weights": weights})
def look():
    pathlib.Path("written").write_text("by the function")
    subprocess.run(["banner", "x"], check=True, capture_output=True)
    files = {str(path): path.read_text().strip() for path in map(pathlib.Path, ("word.txt", "first", "/opt/copied/word.txt", "/usr/share/weights/table"))}
    return files, os.listdir("data"), __file__


def versions():
    import six

    assert os.path.samefile(six.__file__, f"/usr/local/lib/python3.{sys.version_info[1]}/site-packages/six.py")
    assert os.openpty() and socket.if_nameindex()
    return sys.version_info[1], six.__version__, subprocess.check_output(["/usr/local/bin/python", "-c", "import six; print(six.__version__)"], text=True).strip()


in_order, with_conda = app.function(image=layered, name="in-order")(versions), app.function(image=other_python, name="with-conda")(versions)


@app.local_entrypoint()
def main():
    files, listed, own = look.remote()
    table = files.pop("/usr/share/weights/table").split()
    assert files == {"word.txt": "skep", "first": "1.15.0", "/opt/copied/word.txt": "skep"}, files
    assert (table[1:3], listed, own) == (["for-the-build", "1.16.0"], ["word.txt"], "/root/images.py")
    assert (in_order.remote(), with_conda.remote()) == ((11, "1.4.0", "1.4.0"), (12, "1.16.0", "1.16.0"))
    print("table", table[0], table[3])
