"""Each test has a tier in tests/tiers.toml, and each test and page that the file names exists. Configures the presets; builds nothing.

usage: tier_members.py
"""

import os
import sys

import texts

sys.path.insert(0, os.path.join(texts.ROOT, "tests", "runner"))

import presets  # noqa: E402
import tiers  # noqa: E402
import tree  # noqa: E402


def main() -> None:
    os.chdir(texts.ROOT)
    all_tiers, pages = tiers.load()
    wrong = list(tiers.problems(all_tiers, {preset: presets.tests_of(preset) for preset in tiers.PRESETS}))
    wrong += tiers.page_problems(pages, presets.tests_of("release"), tree.list_files())
    print("\n".join(wrong), end="\n" if wrong else "")
    sys.exit(1 if wrong else 0)


if __name__ == "__main__":
    main()
