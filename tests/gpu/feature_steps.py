"""What works on the host for an ordinary user must work in a cell, and as fast."""

import shutil
import statistics
import subprocess
import sys

import host_image
from lab import OFFLINE
from report import FAILED, MEASURED, PASSED, SKIPPED

TRACED_FEATURES_MAX = 3
SPEED_ROUNDS = 2


def deploy_command(lab, name, program, **keys):
    cluster = lab.skep()
    cluster.wait_for_free_gpu()
    cluster.deploy(name, {"command": [sys.executable, lab.program(program)], "env": OFFLINE, "timeout": "4m", **keys})
    return cluster


def import_image(lab):
    root = lab.work / "root"
    root.mkdir()
    try:
        host_image.build(root, lab.directories())
        lab.skep().run("image", "import", "host-python", root)
    finally:
        shutil.rmtree(root)


def trace_features(lab, report, name, features):
    """Runs the features again under strace, which follows process 1 from outside the cell."""
    strace = lab.strace(report.path_of(f"{name}.trace"))
    if strace is None:
        return
    with subprocess.Popen([*strace, f"--attach={lab.cluster.first_process(name)}"], stderr=subprocess.PIPE) as tracer:
        try:
            tracer.stderr.readline()  # It has attached.
            lab.cluster.call(name, features[:TRACED_FEATURES_MAX])
        finally:
            tracer.terminate()


def features_in_cell(lab, report, name, features, **keys):
    cluster = deploy_command(lab, name, "features.py", **keys)
    results, _ = cluster.call(name, features)
    failed = [feature for feature, result in results.items() if not result["works"]]
    for feature in failed:
        report.keep(f"{name}-{feature}.txt", results[feature]["output"])
    if failed:
        trace_features(lab, report, name, failed)
    report.keep(f"{name}.log", cluster.run("logs", name).stdout)
    cluster.delete_functions()
    return results


def last_line(result):
    return (result["output"].strip().splitlines() or [""])[-1]


def features(lab, report):
    """what GPU programs do, on the host, in a cell on the node's root, and in an image"""
    on_host = lab.user_json([sys.executable, lab.program("features.py")])
    working = [feature for feature, result in on_host.items() if result["works"]]
    places = {"the node's root": features_in_cell(lab, report, "features", working)}
    import_image(lab)
    in_image = [feature for feature in working if not on_host[feature]["needs_host"]]
    places["an image"] = features_in_cell(lab, report, "features-image", in_image, image="host-python")
    for feature, result in on_host.items():
        failures = [f"in {place}: {last_line(results[feature])}" for place, results in places.items() if feature in results and not results[feature]["works"]]
        if not result["works"]:
            report.keep(f"host-{feature}.txt", result["output"])
            report.add(feature, SKIPPED, f"on the host: {last_line(result)}")
        else:
            report.add(feature, FAILED if failures else PASSED, "; ".join(failures))
    report.expect("a kernel ran", "kernel" in working)


def speed(lab, report):
    """a matrix product, a kernel launch and an upload, on the host and in a cell in turns"""
    lab.require("torch")
    cluster = deploy_command(lab, "speed", "speed.py")
    on_host, in_cell = [], []
    for _ in range(SPEED_ROUNDS):
        on_host.append(lab.user_json([sys.executable, lab.program("speed.py")]))
        in_cell.append(cluster.call("speed")[0])
    for measure in on_host[0]:
        host, cell = (statistics.median(value for each in rounds for value in each[measure]) for rounds in (on_host, in_cell))
        report.add(measure, MEASURED, host=host, cell=cell, ratio=cell / host)
