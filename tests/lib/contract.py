"""What docs/reference/runtime-environment.md promises to programs: the commands of its table, and their answers."""

import os
import re

RESOURCES = "{cpu: 1500m, memory: 300Mi}"  # of the function that the table speaks of

# Takes commands, answers what each printed, with single spaces.
PROGRAM = """
import subprocess
def handle(commands):
    return [" ".join(subprocess.run(["/bin/sh", "-c", c], capture_output=True, text=True).stdout.split()) for c in commands]
"""


def promises(gvisor=False):
    """Command and answer of each row; gvisor: of those that hold there, too."""
    path = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../docs/reference/runtime-environment.md")
    with open(path, encoding="utf-8") as f:
        rows = re.findall(r"^\| .+? \| `(.+?)` \| `(.+?)` \| (.+?) \|$", f.read(), re.M)
    if not rows:
        raise AssertionError("docs/reference/runtime-environment.md has no table")
    return {command: answer for command, answer, there in rows if there == "same" or not gvisor}
