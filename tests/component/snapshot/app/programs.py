"""Reports the program and the capabilities of each process and thread."""

import glob
import os
import subprocess
import threading

child = subprocess.Popen(["/bin/cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
threading.Thread(target=threading.Event().wait, daemon=True).start()


def answer(_: object) -> list[object]:
    child.stdin.write(b"x")
    child.stdout.read(1)  # The child's restore is complete.
    sets = {line for path in glob.glob("/proc/[0-9]*/task/*/status") for line in open(path) if line.startswith("Cap")}
    return [sorted(sets), os.readlink("/proc/self/exe"), os.readlink(f"/proc/{child.pid}/exe"),
            subprocess.check_output([f"/proc/{os.getpid()}/exe", "-S", "-c", "print(1)"], text=True)]
