"""Generates the tables of docs/reference/metrics.md from the metric definitions in the C sources.

usage: metrics_page.py [--write]

Without --write it fails if the page is out of date. The text above the first table's heading is written by hand.

A definition is a name followed by its help text: "skep_NAME", "Help." Its labels come from one of two places:
- a macro that ends in the label's name, and the rows that use the macro with a value: {CALLS, "ok", ...};
- a comment directly after the help text, where the code computes the labels: /* by origin (cold, restored), phase */.
"""

import dataclasses
import os
import re
import sys

ROOT = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..")
PAGE = "docs/reference/metrics.md"

DEFINITION = re.compile(r'"(skep_\w+)",\s*((?:"[^"]*"\s*)+)(?:/\* by (.*?) \*/)?((?:(?!"skep_)[^}])*)', re.S)


@dataclasses.dataclass
class Metric:
    name: str
    help: str
    labels: str  # as in the comment: origin (cold, restored), phase
    histogram: bool


@dataclasses.dataclass
class Table:
    heading: str
    names: str  # a regular expression for the start of a name, after skep_
    note: str = ""


@dataclasses.dataclass
class Daemon:
    heading: str
    sources: list[str]
    tables: list[Table]  # a metric goes into the first table that matches


DAEMONS = [
    Daemon("Schedulers", [f"scheduler/server/metrics/{name}.c" for name in ("server_metrics", "function_metrics", "namespace_metrics", "pool_metrics",
                                                                            "exercise_metrics", "vuln_metrics", "metrics_gather")], [
        Table("Calls and instances", "calls|stream|instance|responses|results|reports|nodes|alert|releases"),
        Table("Functions", "function", "Each series has the label `function`. A new leader starts at 0. Beyond 500 functions, the rest are summed as `(others)`\n"
              "until one is deleted or unused for 15 minutes. Abandoned calls are not counted."),
        Table("Namespaces", "namespace", "Each series has the label `namespace`. See [fair sharing](../concepts/fair-sharing.md)."),
        Table("Node pools", "pool", "Each series has the label `pool`. A new leader starts the totals at 0."),
        Table("Durable invocations", "durable|spawns|schedules|work"),
        Table("Payloads", "payloads"),
        Table("Code, images and disk space", "chunk|scheduler_disk"),
        Table("Backups", "backup"),
        Table("Gateways and webhooks", "gateways|webhook"),
        Table("Exercises", "exercise"),
        Table("Vulnerabilities", "vuln"),
        Table("Security", "access|audit|isolation|retention|certificate"),
        Table("Cluster and Raft", "build|cluster|raft|daemon|link|messages"),
    ]),
    Daemon("Agents", ["agent/agent_metrics.c", "agent/gpu/gpu_metrics.c"], [
        Table("Egress", "agent_egress"),
        Table("Cold starts", "agent_(blank|pool|snapshot|standby)"),
        Table("Results", "agent_results"),
        Table("Connections", "link|certificate|agent_(fenced|messages|term|lease|schedulers)"),
        Table("Instances and attempts", "agent"),
        Table("Hosts", "node|build"),
        Table("GPUs", "gpu", "All but the last two have the label `gpu`."),
    ]),
    Daemon("skep-web", ["scheduler/web/api/serve_own.c"], [Table("", "web|certificate|build")]),
]


def read(path: str) -> str:
    with open(os.path.join(ROOT, path), encoding="utf-8") as f:
        return f.read()


def joined(strings: str) -> str:
    """The text of adjacent C strings."""
    return "".join(re.findall(r'"([^"]*)"', strings))


def metrics(code: str) -> list[Metric]:
    """The metrics that a source file defines, in its order."""
    code = code.replace("\\\n", "")
    labels = {}
    for macro, name, texts in re.findall(r'^#define (\w+)\s+{"(skep_\w+)".*},(.*)$', code, re.M):
        label = joined(texts)
        values = re.findall(rf'{{{macro},\s*"(\w+)"', code)
        labels[name] = f"{label} ({', '.join(values)})"
    return [Metric(name, joined(text), " ".join(by.split()) or labels.get(name, ""), bool(re.search("bounds|histogram", rest)))
            for name, text, by, rest in DEFINITION.findall(code)]


def row(metric: Metric) -> str:
    labels = re.sub(r"(\w+)( \(.*?\))?", r"`\1`\2", metric.labels)
    return f"| `{metric.name}`{' (histogram)' if metric.histogram else ''}{' by ' + labels if labels else ''} | {metric.help} |"


def section(daemon: Daemon) -> str:
    left = [metric for source in daemon.sources for metric in metrics(read(source))]
    parts = [f"## {daemon.heading}"]
    for table in daemon.tables:
        taken = [metric for metric in left if re.match(f"skep_({table.names})", metric.name)]
        left = [metric for metric in left if metric not in taken]
        parts += [table.heading and f"### {table.heading}", table.note, "\n".join(["| Metric | Description |", "|---|---|", *map(row, taken)])]
    if left:
        sys.exit(f"metrics_page.py: no table of DAEMONS matches {left[0].name}")
    return "\n\n".join(filter(None, parts))


def main() -> int:
    if sys.argv[1:] not in ([], ["--write"]):
        print(__doc__, file=sys.stderr)
        return 2
    old = read(PAGE)
    new = old.split(f"## {DAEMONS[0].heading}\n")[0] + "\n\n".join(map(section, DAEMONS)) + "\n"
    if sys.argv[1:]:
        with open(os.path.join(ROOT, PAGE), "w", encoding="utf-8") as f:
            f.write(new)
    elif new != old:
        print(f"{PAGE} is out of date: run python3 tests/lint/metrics_page.py --write", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
