"""The rows of the comparison, their bounds, and the report as Markdown and JSON."""

from statistics import median
from typing import NamedTuple

SYSTEMS = {"skep": "Skep", "uvicorn": "uvicorn", "ray-serve": "Ray Serve", "ray-core": "Ray Core", "bentoml": "BentoML"}
MODELS = {"onnx": "ONNX", "torch": "PyTorch"}

# Each group of rows is a function in measure.py, and has the systems that take part. The groups run in this order.
GROUPS = {
    "zero": "skep uvicorn ray-serve bentoml",
    "burst": "skep ray-serve",
    "memory": "skep ray-serve",
    "cold": "skep",
    "model": "skep uvicorn ray-serve bentoml",
    "batch": "skep uvicorn ray-serve bentoml",
    "edit": "skep uvicorn ray-serve",
    "fastapi": "skep uvicorn",
    "tokens": "skep uvicorn ray-serve bentoml",
    "array": "skep uvicorn ray-serve ray-core bentoml",
    "map": "skep ray-core",
}
TORCH_GROUPS = dict.fromkeys(("zero", "burst", "memory"), "skep ray-serve")

# The unit of a ratio, and whether a larger ratio is better for Skep.
FASTER, RATE, TIME, MEMORY = ("× as fast as", True), ("× the rate of", True), ("× the time of", False), ("× the memory of", False)


class Row(NamedTuple):
    title: str
    figure: str
    kind: tuple[str, bool]
    peer: str | None  # None: the peer with the highest rate
    required: float | None = None
    aim: float | None = None


# Peers have no snapshots, so Skep's "zero cold" stands beside their "zero".
ROWS = (
    Row("the model from zero, with a snapshot, ms", "zero", FASTER, "ray-serve", 30, 50),
    Row("the same without a snapshot, ms", "zero cold", FASTER, "ray-serve"),
    Row("a burst until four instances answer, with a snapshot, ms", "burst", FASTER, "ray-serve", 5, 10),
    Row("the same without a snapshot, ms", "burst cold", FASTER, "ray-serve"),
    Row("the model, requests/s", "model_rate", RATE, "uvicorn", 0.8, 0.95),
    Row("the model's p99 for one caller, ms", "model_p99", TIME, "uvicorn", None, 1.2),
    Row("with `batch`, requests/s", "batch_rate", RATE, None, 0.8, 1.0),
    Row("with `batch`, p50 for one caller, ms", "batch_p50", TIME, "uvicorn"),
    Row("the same FastAPI app, requests/s", "fastapi", RATE, "uvicorn", None, 0.9),
    Row("1,000 tokens, ms", "tokens", TIME, "uvicorn", None, 1.5),
    Row("an array of 1 MB, there and back, ms", "array_1", TIME, "uvicorn", None, 2),
    Row("the same", "array_1", TIME, "bentoml", None, 1),
    Row("an array of 50 MB, there and back, ms", "array_50", TIME, "uvicorn", None, 2),
    Row("the same", "array_50", TIME, "bentoml", None, 1),
    Row("`map` of 10,000 items, ms", "map", FASTER, "ray-core", None, 4),
    Row("memory with four instances, with a snapshot, MiB", "memory", MEMORY, "ray-serve", 1 / 3, 0.2),
    Row("from an edit to its answer, ms", "edit", TIME, "ray-serve", 0.75, 0.5),
)


def figures_of(group):
    several = {"cold": ["zero cold", "burst cold"], "model": ["model_rate", "model_p99"], "batch": ["batch_rate", "batch_p50"], "array": ["array_1", "array_50"]}
    return several.get(group, [group])


def summary(rounds):
    """`rounds` has a value for each round, and None for a round that failed."""
    good = [value for value in rounds if value is not None]
    return {"rounds": rounds, "median": median(good) if good else None, "min": min(good, default=None), "max": max(good, default=None)}


def compare(row, model, measured):
    """`measured[system][figure]` is a list of rounds. Returns None if the row has not run. Only the ONNX model has bounds."""
    found = {system: figures.get(row.figure if system == "skep" else row.figure.split()[0]) for system, figures in measured.items()}
    systems = {system: summary(rounds) for system, rounds in found.items() if rounds}
    if not any(row.figure in figures for figures in measured.values()):
        return None
    medians = {system: values["median"] for system, values in systems.items() if values["median"]}
    ours = medians.pop("skep", None)
    peer = row.peer or max(medians, key=medians.get, default=None)
    ratio = None if not ours or peer not in medians else medians[peer] / ours if row.kind is FASTER else ours / medians[peer]
    result = {"model": model, "title": row.title, "figure": row.figure, "systems": systems, "peer": peer, "ratio": ratio, "unit": row.kind[0]}
    for name, bound in ("required", row.required), ("aim", row.aim):
        result[name] = bound if model == "onnx" else None
        result[f"{name}_met"] = None if ratio is None or result[name] is None else ratio >= bound if row.kind[1] else ratio <= bound
    return result


def report(results):
    return [result for model, measured in results.items() for row in ROWS if (result := compare(row, model, measured))]


def number(value):
    return f"{value:,.0f}" if value >= 10 else f"{value:.1f}"


def figure_cell(values):
    if not values or values["median"] is None:
        return "failed" if values else ""
    spread = f" ({number(values['min'])}–{number(values['max'])})" if values["min"] != values["max"] else ""
    failures = values["rounds"].count(None)
    return number(values["median"]) + spread + (f", {failures} failed" if failures else "")


def bound_cell(result, name):
    return "" if result[name] is None else f"{result[name]:.2g}" + {True: ", met", False: ", **missed**", None: ""}[result[f"{name}_met"]]


def markdown(rows):
    """A table for each model."""
    tables = []
    for model in dict.fromkeys(row["model"] for row in rows):
        own = [row for row in rows if row["model"] == model]
        systems = [system for system in SYSTEMS if any(system in row["systems"] for row in own)]
        bounds = ["required", "aim"] if model == "onnx" else []
        head = [f"with {MODELS[model]}", *map(SYSTEMS.get, systems), "Skep's ratio", *bounds]
        lines = [f"| {' | '.join(head)} |", "|---" * len(head) + "|"]
        for row in own:
            figures = ["" if row["title"] == "the same" else figure_cell(row["systems"].get(system)) for system in systems]
            ratio = "" if row["ratio"] is None else f"{row['ratio']:.{2 if row['ratio'] < 10 else 0}f} {row['unit']} {SYSTEMS[row['peer']]}"
            lines.append(f"| {' | '.join([row['title'], *figures, ratio, *(bound_cell(row, name) for name in bounds)])} |")
        tables.append("\n".join(lines))
    return "\n\n".join(tables) + "\n"
