"""A machine with only Python and the client's wheel, and with the restrictions of Windows."""

import os
import pathlib
import subprocess
import sys
import zipfile

from cluster import COMMAND_SECONDS, run, spawn

CLIENT = pathlib.Path(__file__).resolve().parents[2] / "clients" / "python"
RESTRICTIONS = """
import asyncio, os, select, signal, sys
for name in ("termios", "tty", "pty", "fcntl", "resource", "grp"):
    sys.modules[name] = None
for module, names in ((os, "fork forkpty register_at_fork sysconf getuid"), (select, "poll epoll"), (signal, "SIGHUP SIGWINCH")):
    for name in names.split():
        delattr(module, name)
import selectors
del selectors.PollSelector, selectors.EpollSelector
selectors.DefaultSelector = selectors.SelectSelector
asyncio.SelectorEventLoop.add_reader = asyncio.AbstractEventLoop.add_reader
import skep._cli.archive
skep._cli.archive.HAS_MODES = False
"""


class Laptop:
    def __init__(self, folder, like_windows=False):
        self.folder = pathlib.Path(folder)
        site = self.folder / "site"
        site.mkdir(parents=True)
        built = run([sys.executable, "-B", "-c", "import skep_build, sys; print(skep_build.build_wheel(sys.argv[1]))", folder], cwd=CLIENT)
        with zipfile.ZipFile(self.folder / built.stdout.decode().strip()) as wheel:
            wheel.extractall(site)
        self.environ = {"PATH": "/nonexistent", "HOME": str(folder), "PYTHONPATH": str(site)}
        self.command = [sys.executable, "-m", "skep"]
        if like_windows:
            self.environ["PYTHONIOENCODING"] = "cp1252"
            self.command = [sys.executable, "-c", RESTRICTIONS + "import runpy; runpy.run_module('skep', run_name='__main__')"]

    def skep(self, *args, code=0, timeout=COMMAND_SECONDS, **options):
        done = run([*self.command, *args], timeout=timeout, env=self.environ, **options)
        assert done.returncode == code, f"python -m skep {args}: {done.returncode}: {done.stdout[-500:]} {done.stderr.decode(errors='replace')}"
        return done

    def start(self, *args, **options):
        return spawn([*self.command, *map(os.fspath, args)], env=self.environ, **{"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, **options})

    def log_in(self, web, token=None):
        self.skep("login", web["url"], "--ca", web["ca"], "--with-token", input=(token or web["token"]).encode() + b"\r\n")
        return self
