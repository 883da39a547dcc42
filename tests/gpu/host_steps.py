"""Steps about the host itself."""

import importlib.metadata
import json
import os
import subprocess
import sys

from report import FAILED, MEASURED, PASSED, SKIPPED

# A warning about a GPU means that some functions do not work there.
VERDICTS = {"passed": PASSED, "skipped": SKIPPED, "warning": FAILED, "failed": FAILED}


def version_of(package):
    try:
        return importlib.metadata.version(package)
    except importlib.metadata.PackageNotFoundError:
        return "none"


def facts(lab):
    def output_of(*words):
        return subprocess.run(words, capture_output=True, text=True, check=True).stdout.splitlines()[0]

    return {
        "skep": output_of(lab.programs / "skep", "--version").split()[-1],
        "gpu": "the fake driver's" if lab.is_rehearsal else output_of("nvidia-smi", "--query-gpu=name,driver_version", "--format=csv,noheader"),
        "kernel": os.uname().release,
        "cpus": os.cpu_count(),
        "memory_gib": os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGESIZE") >> 30,
        "python": sys.version.split()[0],
        "torch": version_of("torch"),
    }


def check(lab, report):
    """skep host check"""
    words = [str(lab.programs / "skep"), "host", "check", "-o", "json"]
    output = subprocess.run(words, capture_output=True, text=True).stdout
    report.keep("host-check.json", output)
    rows = json.loads(output)["checks"]
    for row in rows:
        is_about_other_functions = row["result"] == "warning" and not row["gpu"]
        verdict = SKIPPED if is_about_other_functions else VERDICTS[row["result"]]
        report.add(f"{row['check']} {row['gpu']}".strip(), verdict, row["detail"])
    report.expect("a GPU was checked", any(row["check"] == "cuda-cell" for row in rows))
    # A traced process cannot be frozen, so the trace explains only the other checks.
    if any(row["result"] == "failed" for row in rows) and (strace := lab.strace(report.path_of("host-check.trace"))):
        subprocess.run([*strace, *words], capture_output=True, timeout=90)


def floors(lab, report):
    """what the link and the driver allow: copies, pinning, allocation, and the driver's checkpoint"""
    unit_bytes = 4 << 20 if lab.is_rehearsal else 1 << 30
    for name, figures in lab.user_json([sys.executable, lab.program("floors.py")], unit_bytes).items():
        assert name != "error", figures
        report.add(name, MEASURED, **figures)
