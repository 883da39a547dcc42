#!/usr/bin/env python3
"""Tests Skep on a host with an NVIDIA GPU. Run it as root, with the Python that has PyTorch (3.11 or later).

    python3 run.py [STEP...]

It needs no network, no CDI file and no installed Skep, and it changes no setting of the card. It works in mount and network namespaces of its own.
Without steps, it runs all. Each takes less than five minutes. The results of earlier runs into the same directory stay in the table.
"""

import argparse
import os
import shutil
import signal
import stat
import sys
import time
import traceback
from pathlib import Path

import fault_steps
import feature_steps
import host_steps
import model_steps
from lab import Lab
from report import FAILED, NOT_YET, SKIPPED, NotYet, Report, Skip

STEP_SECONDS = 290
STEPS = {
    "check": host_steps.check,
    "floors": host_steps.floors,
    "features": feature_steps.features,
    "speed": feature_steps.speed,
    "torch-small": model_steps.torch_small,
    "torch": model_steps.torch_large,
    "vllm-host": model_steps.vllm_host,
    "vllm": model_steps.vllm_cell,
    "vllm-hooks": model_steps.vllm_hooks,
    "vllm-snapshot": model_steps.vllm_snapshot,
    "kill": fault_steps.kill,
    "restart": fault_steps.restart,
    "poison": fault_steps.poison,
    "turns": fault_steps.turns,
}


def parse_arguments():
    steps = "".join(f"\n  {name:15}{step.__doc__.splitlines()[0]}" for name, step in STEPS.items())
    parser = argparse.ArgumentParser(description=__doc__, epilog=f"steps:{steps}", formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("steps", nargs="*", metavar="STEP")
    parser.add_argument("--out", type=Path, default=Path("gpu-results"), help="the directory for results.json and the logs (default: %(default)s)")
    parser.add_argument("--work", type=Path, help="keep the unpacked programs and the models in this directory, for later runs")
    parser.add_argument("--build", type=Path, help="test this build directory instead of the packed Skep")
    parser.add_argument("--size", choices=["1b", "8b", "32b"], default="8b", help="the large model, of 2, 16 or 63 GB (default: %(default)s)")
    parser.add_argument("--rehearse", action="store_true", help="use the fake driver of --build, a tiny model and a stand-in for vLLM")
    arguments = parser.parse_args()
    if unknown := [name for name in arguments.steps if name not in STEPS]:
        parser.error(f"no step is named {unknown[0]}; the steps are {', '.join(STEPS)}")
    if arguments.rehearse and not arguments.build:
        parser.error("--rehearse needs --build")
    if os.geteuid() != 0:
        parser.error("run it as root")
    if not arguments.rehearse and shutil.which("nvidia-smi") is None:
        parser.error("nvidia-smi is not on PATH: install the NVIDIA driver, or use --rehearse")
    for directory in {*Path(sys.prefix).parents, *Path(sys.base_prefix).parents}:
        if not directory.stat().st_mode & stat.S_IXOTH:
            parser.error(f"ordinary users must be able to run this Python: chmod o+x {directory}")
    return arguments


class Overdue(Exception):
    """Not TimeoutError, which the steps would catch as an OSError."""


def on_alarm(*_):
    raise Overdue(f"the step has taken over {STEP_SECONDS} s")


def run_step(name, lab, report):
    began = time.monotonic()
    report.begin(name)
    signal.alarm(STEP_SECONDS)
    try:
        STEPS[name](lab, report)
    except Skip as reason:
        report.add("the step", SKIPPED, str(reason))
    except NotYet as reason:
        report.add(reason.check, NOT_YET, str(reason))
    except Exception as error:
        report.keep("traceback.txt", traceback.format_exc())
        report.add("the step", FAILED, f"{type(error).__name__}: {error}")
    finally:
        signal.alarm(0)
    if lab.cluster is not None:
        lab.cluster.keep_logs(report)
    if report.has_failed(name):
        report.keep("kernel.log", lab.kernel_log())
    lab.tidy()
    report.end(time.monotonic() - began)


def main():
    arguments = parse_arguments()
    signal.signal(signal.SIGALRM, on_alarm)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    report = Report(arguments.out.resolve())
    with Lab(arguments) as lab:
        report.describe_host(host_steps.facts(lab))
        for name in arguments.steps or STEPS:
            run_step(name, lab, report)
    print(f"\n{report.table()}\n\nresults and logs: {report.directory}")
    return int(any(report.has_failed(name) for name in arguments.steps or STEPS))


if __name__ == "__main__":
    sys.exit(main())
