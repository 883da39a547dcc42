#!/usr/bin/env python3
"""How long skep takes over HTTPS with a token, beside its direct connection with a certificate.

    tests/bench/https_bench.py BUILD [--mib N] [--spawns N] [--rounds N]

Prints `name value unit` lines, each the median of the rounds: a deploy of new random bytes, a call as a whole command, and `skep spawn --each`.
"""
import argparse
import json
import os
import pathlib
import statistics
import time

import benchlib
from benchlib import show


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("build")
    parser.add_argument("--mib", type=int, default=128)
    parser.add_argument("--spawns", type=int, default=5000)
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    with benchlib.Cluster(options.build, schedulers=1) as dev:
        web = json.loads(pathlib.Path(dev.contexts).with_name("web.json").read_text())
        token = dev.rows("token", "create", "bench", "--role", "developer")[0]["token"]
        ways = {"direct": dev.environ, "https": {**dev.environ, "SKEP_URL": web["url"], "SKEP_TOKEN": token, "no_proxy": "*"}}
        dev.deploy_files("cat", {}, command="[/bin/cat]")
        folder = pathlib.Path(dev.folder, "big")
        folder.mkdir()
        (folder / "skep.yaml").write_text("name: big\ncommand: [/bin/cat]\n")
        commands = {"deploy": (["deploy", str(folder), "--at-once"], b""), "call": (["call", "cat", "--data", "x"], b""),
                    "spawn_each": (["spawn", "cat", "--each", "--delay", "1h"], b"x\n" * options.spawns)}
        for name, (args, lines) in commands.items():
            seconds: dict[str, list[float]] = {way: [] for way in ways}
            for way in [*ways] * options.rounds:
                if name == "deploy":
                    for part in range(options.mib):  # One large file would become a layer.
                        (folder / f"data{part}").write_bytes(os.urandom(1 << 20))
                start = time.monotonic()
                dev.skep(*args, env=ways[way], input=lines)
                seconds[way].append(time.monotonic() - start)
            for way in ways:
                show(f"{name}_{way}", statistics.median(seconds[way]) * 1000, "ms")


if __name__ == "__main__":
    main()
