"""One round of one system. peers.py runs this program in new namespaces, with the plan as JSON.

Standard output has a line of JSON for each figure, with its value or an error. Everything else goes to standard error.
"""

import contextlib
import glob
import itertools
import json
import os
import re
import signal
import socket
import sys
import time
import traceback
import types
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median
from time import perf_counter as now

if [name for _, name in socket.if_nameindex()] != ["lo"] or os.getppid() != 1 or os.getpid() > 50:
    sys.exit("Run peers.py instead: some peers contact outside addresses unless they have a network namespace of their own.")
sys.path.append(str(Path(__file__).with_name("apps")))

import load  # noqa: E402
import numpy  # noqa: E402
import systems  # noqa: E402
import table  # noqa: E402
import work  # noqa: E402
from load import TEXTS, Connection, Load, ready, wait_for  # noqa: E402
from systems import INSTANCES, of_processes, run  # noqa: E402

CLIENTS = 32


def once(action):
    begin = now()
    action()
    return (now() - begin) * 1000


def repeat(action, seconds, least=1):
    """Returns sorted milliseconds, after a warm-up."""
    end = now() + seconds / 10
    while now() < end:
        action()
    times, end = [], now() + seconds
    while now() < end or len(times) < least:
        times.append(once(action))
    return sorted(times)


def rate(system, target, seconds):
    with Load(target, CLIENTS) as clients:
        wait_for(lambda: len(clients.answers) >= 2 * CLIENTS or clients.errors, "the warm-up")
        system.settle()
        begin, before = now(), len(clients.answers)
        time.sleep(seconds)  # lint: allow sleep-in-test: the duration of the measurement
        wait_for(lambda: len(clients.answers) >= before + CLIENTS or clients.errors, "more answers")
        end = now()
    assert not clients.errors, clients.errors[0]
    # Only whole batches count: from the end of a pause between answers to the end of a later pause.
    times = sorted(at for at in clients.answers if begin <= at < end)
    if len(firsts := [b for a, b in itertools.pairwise(times) if b - a > seconds / len(times) / 2]) > 1:
        begin, end = firsts[0], firsts[-1]
    return sum(begin <= at < end for at in times) / (end - begin)


def memory_mib():
    """The proportional set sizes, and the pages of memory files that no process has mapped: without these, a snapshot would seem smaller."""
    texts, files = dict(of_processes("smaps_rollup")), {}
    pss, mapped = (sum(map(int, re.findall(rf"(?m)^{key}: +(\d+)", "".join(texts.values())))) for key in ("Pss", "Pss_Shmem"))
    for link in (link for pid in texts for link in glob.glob(f"/proc/{pid}/fd/*")):
        with contextlib.suppress(OSError):
            if os.readlink(link).startswith("/memfd:"):
                files[os.stat(link).st_ino] = os.stat(link).st_blocks / 2
    print(f"PSS {pss} KiB, of which shared memory {mapped}; memory files {sum(files.values()):.0f}")
    return (pss + max(0, sum(files.values()) - mapped)) / 1024


# ---- Each group yields the values of its figures, in the order of table.figures_of. ----

def group_zero(system, plan, snapshot=True):
    wake = system.at_zero(snapshot)
    yield once(lambda: ready(wake()))


def group_burst(system, plan, snapshot=True):
    wake = system.at_zero(snapshot)
    begin = now()
    with Load(wake(), CLIENTS, reconnect=True) as clients:  # A client that kept its connection could stay with one replica.
        end = clients.wait_for_replicas(INSTANCES)
    yield (end - begin) * 1000


def group_memory(system, plan):
    with Load(system.all_instances(), CLIENTS, reconnect=True) as clients:
        clients.wait_for_replicas(INSTANCES)
        time.sleep(plan.seconds / 2)  # lint: allow sleep-in-test: instances that share a snapshot grow as they serve
        used = memory_mib()
    yield used


def group_cold(system, plan):
    yield from group_zero(system, plan, snapshot=False)
    yield from group_burst(system, plan, snapshot=False)


def group_model(system, plan):
    target = ready(system.serve("embed"))
    times = repeat(Connection(target).ask, plan.seconds)
    yield rate(system, target, plan.seconds)
    yield times[len(times) * 99 // 100]


def group_batch(system, plan):
    target = ready(system.serve("batch"))
    times = repeat(Connection(target).ask, plan.seconds / 5)
    yield rate(system, target, plan.seconds)
    yield median(times)


def group_edit(system, plan):
    target, folder, publish = system.editable()
    version, path = Connection(ready(target)).ask()["version"], Path(folder, "work.py")
    time.sleep(max(0, path.stat().st_mtime + 1.1 - time.time()))  # lint: allow sleep-in-test: Python's bytecode cache notices only a later second
    begin = now()
    path.write_text(path.read_text().replace(f"VERSION = {version}\n", f"VERSION = {version + 1}\n\n"))  # The file also grows, as in most edits.
    with ThreadPoolExecutor(1) as thread:
        published = thread.submit(publish)
        wait_for(lambda: Connection(target).ask()["version"] > version or published.done() and published.exception(), "the new answer", 0.03)
        end = now()
    published.result()
    yield (end - begin) * 1000


def group_fastapi(system, plan):
    """Python clients would take more CPU than this app does."""
    target = ready(system.serve("echo"))
    with Load(target, CLIENTS):
        system.settle()
    Path("body").write_text(json.dumps({"text": TEXTS[0]}))
    said = run("h2load", "--h1", "-c", CLIENTS, "--warm-up-time=300ms", f"--duration={plan.seconds * 1000:.0f}ms", "-d", "body",
               "-H", "Content-Type: application/json", f"--connect-to=127.0.0.1:{target.port}", f"http://{target.host}:{target.port}{target.path}")
    assert " 0 failed, 0 errored" in said and " 0 3xx, 0 4xx, 0 5xx" in said, said
    yield float(re.search(r"([\d.]+) req/s", said)[1])


def group_tokens(system, plan):
    target, expected = system.serve("tokens"), "".join(f"token{number}\n" for number in range(work.TOKENS)).encode()

    def read(connection):
        assert connection.post(b'{"text": ""}') == expected, "wrong tokens"
        return connection

    connection = wait_for(lambda: read(Connection(target)), "an answer")
    yield median(repeat(lambda: read(connection), plan.seconds / 4, least=3))


def group_array(system, plan):
    negate = system.negate()
    for megabytes in 1, 50:
        array = numpy.random.default_rng(1).random(megabytes * 250_000, "float32")
        assert numpy.array_equal(negate(array), -array), "wrong array"
        yield median(once(lambda: negate(array)) for _ in range(1 if plan.smoke else 15 if megabytes == 1 else 2))


def group_map(system, plan):
    map_over, texts, outputs = system.map_over(), list(map(str, range(200 if plan.smoke else 10_000))), []
    map_over(texts[:100])
    took = once(lambda: outputs.extend(map_over(texts)))
    assert [output["value"] for output in outputs] == texts, "wrong outputs"
    yield took


def reference_vectors(plan):
    """The model's answers outside any server. The file goes with the virtual environment."""
    path = Path(plan.venv, "vectors.json")
    if not path.exists():
        code = f"import json, work; model = work.Model(); print(json.dumps([model.embed([text])[0]['value'] for text in {TEXTS}]))"
        path.write_text(run(sys.executable, "-c", code, cwd=systems.project("reference", plan.weights)).splitlines()[-1])
    return dict(zip(TEXTS, numpy.array(json.loads(path.read_text())), strict=True))


def out_of_time(*_):
    raise RuntimeError("out of time")


def main():
    plan = types.SimpleNamespace(**json.loads(sys.argv[1]))
    results = os.fdopen(os.dup(1), "w", buffering=1)
    os.dup2(2, 1)
    sys.stdout.reconfigure(line_buffering=True)
    signal.signal(signal.SIGALRM, out_of_time)
    signal.signal(signal.SIGINT, signal.default_int_handler)  # A shell's background job would ignore it.
    signal.pthread_sigmask(signal.SIG_SETMASK, [])
    load.vectors, load.wait_seconds = reference_vectors(plan), plan.wait
    signal.alarm(3 * plan.wait)
    with contextlib.closing(systems.SYSTEMS[plan.system](plan)) as system:
        for group in plan.groups:
            begin, left = now(), table.figures_of(group)
            signal.alarm(3 * plan.wait)
            try:
                for value in globals()[f"group_{group}"](system, plan):
                    print(json.dumps({"figure": left.pop(0), "value": value}), file=results)
            except Exception as error:
                traceback.print_exc()
                for figure in left:
                    print(json.dumps({"figure": figure, "error": f"{type(error).__name__}: {error}"}), file=results)
                signal.alarm(3 * plan.wait)
                system.clear()
            print(f"the group {group} took {now() - begin:.1f} s")
        signal.alarm(0)
    os._exit(0)  # without Ray's exit handlers


if __name__ == "__main__":
    main()
