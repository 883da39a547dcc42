"""The suite's results: one table, one JSON file, and a directory of logs for each step."""

import json
import shutil

PASSED, FAILED, MEASURED, SKIPPED, NOT_YET = "passed", "FAILED", "measured", "skipped", "not yet"
DETAIL_CHARACTERS = 150


class Skip(Exception):
    """The host lacks what the step needs."""


class NotYet(Exception):
    """The step has met a known limit of Skep."""

    def __init__(self, check, reason):
        super().__init__(reason)
        self.check = check


class Report:
    def __init__(self, directory):
        self.directory, self.step = directory, None
        self.file = directory / "results.json"
        directory.mkdir(parents=True, exist_ok=True)
        self.results = json.loads(self.file.read_text()) if self.file.exists() else {"host": {}, "steps": {}}

    def save(self):
        self.file.write_text(json.dumps(self.results, indent=1) + "\n")

    def describe_host(self, facts):
        self.results["host"] = facts
        print(", ".join(f"{key} {value}" for key, value in facts.items()), flush=True)

    def begin(self, step):
        self.step = step
        self.results["steps"][step] = {"checks": []}
        shutil.rmtree(self.directory / step, ignore_errors=True)
        print(f"== {step}", flush=True)

    def add(self, check, verdict, detail="", **figures):
        """A figure's name ends with its unit."""
        row = {"check": check, "verdict": verdict, "detail": detail, "figures": {name: round(value, 4) for name, value in figures.items()}}
        self.results["steps"][self.step]["checks"].append(row)
        self.save()
        if verdict not in (PASSED, MEASURED):
            print(line_of(self.step, row), flush=True)

    def expect(self, check, holds, detail="", **figures):
        self.add(check, PASSED if holds else FAILED, detail, **figures)

    def figures_of(self, step, check):
        """The figures of a step of this run or of an earlier one; none if it has not run."""
        checks = self.results["steps"].get(step, {}).get("checks", [])
        return next((row["figures"] for row in checks if row["check"] == check), {})

    def path_of(self, name):
        """A place for a file of the current step."""
        (self.directory / self.step).mkdir(exist_ok=True)
        return self.directory / self.step / name

    def keep(self, name, text):
        self.path_of(name).write_text(text)

    def end(self, seconds):
        self.results["steps"][self.step]["seconds"] = round(seconds, 1)
        self.save()
        print(f"   {seconds:.0f} s", flush=True)

    def has_failed(self, step):
        return any(row["verdict"] == FAILED for row in self.results["steps"][step]["checks"])

    def table(self):
        return "\n".join(line_of(step, row) for step, result in self.results["steps"].items() for row in result["checks"])


def line_of(step, row):
    figures = [f"{name} {value:g}" for name, value in row["figures"].items()]
    detail = " ".join(row["detail"].split())[:DETAIL_CHARACTERS]
    return f"{step:14}{row['check']:28} {row['verdict']:9}{', '.join(filter(None, [*figures, detail]))}".rstrip()
