"""Each test has a tier in tests/tiers.toml, and each directory of the product has a heavy suite. Configures the presets; builds nothing.

usage: tier_members.py
"""

import os
import sys

import texts

sys.path.insert(0, os.path.join(texts.ROOT, "tests", "runner"))

import presets  # noqa: E402
import tiers  # noqa: E402


def main() -> None:
    os.chdir(texts.ROOT)
    all_tiers = tiers.load()
    wrong = list(tiers.problems(all_tiers, {preset: presets.tests_of(preset) for preset in tiers.PRESETS}))
    wrong += tiers.directory_problems(all_tiers, texts.source_paths(), os.path.isdir)
    print("\n".join(wrong), end="\n" if wrong else "")
    sys.exit(1 if wrong else 0)


if __name__ == "__main__":
    main()
