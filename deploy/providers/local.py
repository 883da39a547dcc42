#!/usr/bin/python3 -I
"""A node pool provider whose machines are agent processes on this host, for `skep dev --pool` and for tests.

It reads one request from standard input and writes one answer; docs/operate/pool-providers.md has the contract.
The pool's options describe a machine, and inject faults:

  cpu=2             CPUs that instances may reserve (default: the host's)
  memory=2Gi        memory that instances may reserve (default: the host's)
  gpus=1            simulated, shareable GPUs with 80Gi each
  gpu_model=H100    their model
  boot=20s          time between the start of a machine and its join
  quota=8           number of machines from which `add` answers `quota`
  never_join=0.1    probability that a machine boots and never joins
  double=0.1        probability that `add` starts two machines
  fail=0.1          probability that `add` or `remove` does nothing and answers an error
  lose_answer=0.1   probability that `add` or `remove` takes effect and answers nothing
"""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import fcntl
import glob
import itertools
import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from typing import Any, NoReturn

Json = dict[str, Any]

# Not the real path: a directory of links may put another agent beside this program.
AGENT = os.path.join(os.path.dirname(os.path.abspath(sys.argv[0])), "skep-agent")
NAME = re.compile(r"[a-z0-9][a-z0-9._-]{0,62}")
SECONDS_PER_UNIT = {"ms": 0.001, "s": 1, "m": 60, "h": 3600}
MACHINES_MAX = 256
# Agents that share a host need separate UID ranges for their cells. The first 64 ranges belong to the agents of `skep dev`.
UID_COUNT = 65536
UID_FIRST = 2000000000 + 64 * UID_COUNT
STOP_SECONDS = 10
POLL_SECONDS = 0.02
MESSAGE_CHARACTERS_MAX = 200


class Refusal(Exception):
    """An answer with "ok": false."""

    def __init__(self, error: str, message: str) -> None:
        super().__init__(message)
        self.error = error


@dataclasses.dataclass
class Options:
    cpu: str = ""
    memory: str = ""
    gpus: int = 0
    gpu_model: str = "H100"
    boot: float = 0
    quota: int = MACHINES_MAX
    never_join: float = 0
    double: float = 0
    fail: float = 0
    lose_answer: float = 0


@dataclasses.dataclass
class Machine:
    """DIRECTORY/machine.ID holds this record as machine.json, and the agent's config.yaml, log and data."""

    id: str
    cluster: str
    pool: str
    name: str
    slot: int  # selects the UID range
    pid: int = 0
    started: str = ""  # the start time of the process, since PIDs are reused


def seconds_of(text: str) -> float:
    number = text.rstrip("msh")
    return float(number) * SECONDS_PER_UNIT[text[len(number):]]


# For each option: its pattern, what an error calls that, and its conversion.
PROBABILITY = (r"0(\.\d+)?|1(\.0+)?", "a probability between 0 and 1", float)
SYNTAX: dict[str, tuple[str, str, Callable[[str], Any]]] = {
    "cpu": (r"\d+(\.\d+|m)?", "a number of CPUs such as 2 or 500m", str),
    "memory": (r"\d+(\.\d+)?[MGT]i?B?", "a size such as 2Gi", str),
    "gpus": (r"[0-5]?\d|6[0-4]", "a number between 0 and 64", int),
    "gpu_model": (r"[\w .-]{1,63}", "a model such as H100", str),
    "boot": (r"\d{1,6}(\.\d+)?(ms|s|m|h)", "a time such as 20s", seconds_of),
    "quota": (r"\d{1,9}", "a number of machines", int),
    "never_join": PROBABILITY,
    "double": PROBABILITY,
    "fail": PROBABILITY,
    "lose_answer": PROBABILITY,
}


def parse_options(texts: dict[str, str]) -> Options:
    options = Options()
    for key, text in texts.items():
        if key not in SYNTAX:
            raise Refusal("invalid", f"unknown option {key!r}; the local provider has {', '.join(SYNTAX)}")
        pattern, expected, convert = SYNTAX[key]
        if not re.fullmatch(pattern, text, re.ASCII):
            raise Refusal("invalid", f"option {key}: {text!r} is not {expected}")
        setattr(options, key, convert(text))
    return options


def happens(probability: float) -> bool:
    return random.random() < probability


def start_time(pid: int) -> str | None:
    """None for a process that has ended."""
    try:
        with open(f"/proc/{pid}/stat", encoding="utf-8", errors="replace") as f:
            fields = f.read().rpartition(")")[2].split()
    except OSError:
        return None
    return None if fields[0] in "ZX" else fields[19]


def is_alive(machine: Machine) -> bool:
    return start_time(machine.pid) == machine.started


def power_off(machine: Machine) -> None:
    """A second signal ends the agent's wait for running calls."""
    for numbers in ((signal.SIGTERM, signal.SIGINT), (signal.SIGKILL,)):
        for number in numbers:
            if is_alive(machine):
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(machine.pid, number)
        deadline = time.monotonic() + STOP_SECONDS
        while is_alive(machine) and time.monotonic() < deadline:
            time.sleep(POLL_SECONDS)


def remove_tree(path: str) -> None:
    """The agent keeps code in read-only directories, and a cell that was just killed may still write its last file."""
    deadline = time.monotonic() + STOP_SECONDS
    while True:
        for parent, names, _ in os.walk(path):
            for child in (os.path.join(parent, name) for name in names):
                if not os.path.islink(child):
                    with contextlib.suppress(OSError):
                        os.chmod(child, 0o700)
        try:
            shutil.rmtree(path)
            return
        except OSError:
            if time.monotonic() > deadline:
                raise
            time.sleep(POLL_SECONDS)


def write_file(path: str, text: str) -> None:
    with open(f"{path}.new", "w", encoding="utf-8", opener=lambda name, flags: os.open(name, flags, 0o600)) as f:
        f.write(text)
    os.rename(f.name, path)


def agent_config(options: Options, slot: int, walls_not_needed: list[str], allow_unencrypted: bool, faults: str) -> str:
    """`skep-agent join` adds the identity and the schedulers. JSON values are valid YAML."""
    config: Json = {
        "capacity": {key: value for key, value in (("cpu", options.cpu), ("memory", options.memory)) if value},
        "listen": "127.0.0.1:0",
        "cells": {"uids": {"first": UID_FIRST + slot * UID_COUNT}, "walls_not_needed": walls_not_needed},
        "gpu": {"discovery": "off"},
    }
    if allow_unencrypted:
        config["allow_unencrypted"] = "yes"
    if faults not in ("", "none"):
        config["drill"] = {"allow": faults.split(",")}
    if options.gpus > 0:
        config["gpu"] = {"shared": "yes", "simulate": [{"model": options.gpu_model, "memory": "80Gi", "count": options.gpus}]}
    return "".join(f"{key}: {json.dumps(value)}\n" for key, value in config.items())


class Host:
    """The machines in a directory. Use it while holding `locked`."""

    def __init__(self, directory: str, walls_not_needed: list[str], allow_unencrypted: bool) -> None:
        self.directory, self.walls_not_needed, self.allow_unencrypted = os.path.abspath(directory), walls_not_needed, allow_unencrypted

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """The lock lasts until every process that has inherited it closes it."""
        os.makedirs(self.directory, 0o700, exist_ok=True)
        lock = os.open(self.directory, os.O_RDONLY | os.O_DIRECTORY)
        try:
            fcntl.flock(lock, fcntl.LOCK_EX)
            yield
        finally:
            os.close(lock)

    def path(self, machine: Machine, *names: str) -> str:
        return os.path.join(self.directory, f"machine.{machine.id}", *names)

    def machines(self) -> list[Machine]:
        found = []
        for path in sorted(glob.glob(os.path.join(glob.escape(self.directory), "machine." + "[0-9a-f]" * 8))):
            try:
                with open(os.path.join(path, "machine.json"), encoding="utf-8") as f:
                    found.append(Machine(**json.load(f)))
            except FileNotFoundError:
                remove_tree(path)  # An interrupted start or removal has left it, without a process.
        return found

    def of_pool(self, request: Json) -> list[Machine]:
        return [m for m in self.machines() if (m.cluster, m.pool) == (request["cluster"], request["pool"])]

    def describe(self, machine: Machine) -> Json:
        state = "stopped" if not is_alive(machine) else "running" if os.path.exists(self.path(machine, "booted")) else "booting"
        message = ""
        if state == "stopped" or not os.path.exists(self.path(machine, "data", "pki")):
            with contextlib.suppress(OSError), open(self.path(machine, "log"), encoding="utf-8", errors="replace") as f:
                for line in f:
                    message = line.strip()[:MESSAGE_CHARACTERS_MAX]
        return {"machine": machine.name, "id": machine.id, "state": state, "message": message}

    def start(self, request: Json, options: Options) -> Machine:
        slots = {m.slot for m in self.machines()}
        slot = next(n for n in itertools.count() if n not in slots)
        if slot >= MACHINES_MAX:
            raise Refusal("capacity", f"{self.directory} has {MACHINES_MAX} machines")
        machine = Machine(os.urandom(4).hex(), request["cluster"], request["pool"], request["machine"], slot)
        config, token = agent_config(options, slot, self.walls_not_needed, self.allow_unencrypted, request.get("allow_faults", "")), request["token"]
        joins = not happens(options.never_join)
        os.mkdir(self.path(machine), 0o700)
        write_file(self.path(machine, "config.yaml"), config)
        recorded, child_end = os.pipe()
        if os.fork() == 0:
            try:
                self.detach(machine)
                self.boot(machine, token, options.boot, joins)
            except BaseException:
                traceback.print_exc()
            os._exit(1)
        os.close(child_end)
        os.read(recorded, 1)
        os.close(recorded)
        if not os.path.exists(self.path(machine, "machine.json")):
            raise Refusal("internal", f"could not write {self.path(machine, 'machine.json')}")
        return machine

    def detach(self, machine: Machine) -> None:
        """The machine's process records itself before it closes the lock, so that killing the provider leaves no unknown process."""
        os.setsid()
        machine.pid = os.getpid()
        machine.started = start_time(machine.pid) or ""
        log = os.open(self.path(machine, "log"), os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
        write_file(self.path(machine, "machine.json"), json.dumps(dataclasses.asdict(machine)))
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        os.dup2(log, 1)
        os.dup2(log, 2)
        for descriptor in map(int, os.listdir("/proc/self/fd")):
            if descriptor > 2:
                with contextlib.suppress(OSError):
                    os.close(descriptor)

    def boot(self, machine: Machine, token: str, seconds: float, joins: bool) -> NoReturn:
        """Becomes the agent. Like a real machine, the process keeps running if it cannot join."""
        time.sleep(seconds)
        write_file(self.path(machine, "booted"), "")
        config = self.path(machine, "config.yaml")
        join = [AGENT, "join", "--token-file", "-", "--data", self.path(machine, "data"), "--config-out", config]
        if not joins:
            print("does not join, because of the option never_join", flush=True)
        elif subprocess.run(join, input=token.encode(), check=False).returncode == 0:
            os.execv(AGENT, [AGENT, "--config", config])
        while True:
            signal.pause()

    def destroy(self, machine: Machine) -> None:
        """Instances outlive their agent, so the agent's program has to stop them."""
        power_off(machine)
        data = self.path(machine, "data")
        if os.path.exists(data):
            done = subprocess.run([AGENT, "stop-instances", "--data", data], stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
            if done.returncode != 0:
                raise Refusal("internal", f"could not stop the instances of {machine.name}: {done.stderr.strip()}")
        remove_tree(self.path(machine))


def add(host: Host, request: Json, options: Options) -> Json:
    machines = host.of_pool(request)
    machine = next((m for m in machines if m.name == request["machine"]), None)
    if machine is None:
        if len(machines) >= options.quota:
            raise Refusal("quota", f"the pool has {len(machines)} machines, and its quota is {options.quota}")
        machine = host.start(request, options)
        if happens(options.double):
            host.start(request, options)
    return {"ok": True, "id": machine.id}


def remove(host: Host, request: Json) -> Json:
    for machine in host.of_pool(request):
        if machine.name == request["machine"]:
            host.destroy(machine)
    return {"ok": True}


def check(request: Any) -> None:
    if not isinstance(request, dict) or request.get("do") not in ("add", "remove", "list"):
        raise Refusal("invalid", 'the request must be a JSON object whose "do" is add, remove or list')
    for key in ("cluster", "pool") if request["do"] == "list" else ("cluster", "pool", "machine"):
        if not isinstance(request.get(key), str) or not NAME.fullmatch(request[key]):
            raise Refusal("invalid", f'"{key}" is missing or is not a name')


def serve(host: Host, request: Json) -> Json | None:
    """None stands for a lost answer."""
    if request["do"] == "list":
        return {"ok": True, "machines": [host.describe(m) for m in host.of_pool(request)]}
    try:
        options = parse_options(request.get("options", {}))
    except Refusal:
        if request["do"] == "add":
            raise
        options = Options()  # A wrong option must not keep a machine alive.
    if happens(options.fail):
        raise Refusal("internal", "failed, because of the option fail")
    answer = add(host, request, options) if request["do"] == "add" else remove(host, request)
    return None if happens(options.lose_answer) else answer


def answer_to(host: Host, text: bytes) -> Json | None:
    try:
        request = json.loads(text)
        check(request)
        with host.locked():
            return serve(host, request)
    except Refusal as refusal:
        return {"ok": False, "error": refusal.error, "message": str(refusal)}
    except (KeyError, TypeError, ValueError) as error:
        return {"ok": False, "error": "invalid", "message": f"malformed request: {error!r}"}
    except OSError as error:
        return {"ok": False, "error": "denied" if isinstance(error, PermissionError) else "internal", "message": str(error)}


def main() -> None:
    parser = argparse.ArgumentParser(prog="skep-provider-local", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--dir", required=True, help="the directory of the machines")
    parser.add_argument("--walls-not-needed", default="", metavar="NAMES", help="isolation layers that this host may lack")
    parser.add_argument("--allow-unencrypted", action="store_true", help="run instances although an agent cannot encrypt, as without root")
    parser.add_argument("--remove-all", action="store_true", help="remove every machine in the directory instead of reading a request")
    args = parser.parse_args()
    host = Host(args.dir, re.findall(r"[^, ]+", args.walls_not_needed), args.allow_unencrypted)
    if args.remove_all:
        try:
            with host.locked():
                for machine in host.machines():
                    host.destroy(machine)
        except (Refusal, OSError) as error:
            sys.exit(f"{parser.prog}: {error}")
    elif (answer := answer_to(host, sys.stdin.buffer.read())) is not None:
        print(json.dumps(answer))


if __name__ == "__main__":
    main()
