"""Each test has a tier in tests/tiers.toml, and each tier keeps its budget by tests/costs.txt. Configures the presets; builds nothing.

usage: budgets.py
"""

import os
import sys

ROOT = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..")
sys.path.insert(0, os.path.join(ROOT, "tests", "runner"))

import presets  # noqa: E402
import tiers  # noqa: E402


def main() -> None:
    os.chdir(ROOT)
    all_tiers = tiers.load()
    wrong = list(tiers.problems(all_tiers, {preset: presets.tests_of(preset) for preset in tiers.PRESETS}, tiers.read_costs("tests/costs.txt")))
    wrong += [f"tests/tiers.toml: [{tier.name}]: there is no {path}" for tier in all_tiers.values() for path in tier.paths if not os.path.exists(path)]
    print("\n".join(wrong), end="\n" if wrong else "")
    sys.exit(1 if wrong else 0)


if __name__ == "__main__":
    main()
