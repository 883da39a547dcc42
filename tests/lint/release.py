"""Checks that the clients name the release of the file VERSION. With --write, updates them.

Users copy a client as a single file, and npm reads package.json as it is, so these files hold the number themselves.
"""

import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
COPIES = {"clients/python/skep/_client/version.py": "__version__ = ", "clients/node/skep.mjs": "export const version = ", "package.json": '  "version": '}


def main() -> None:
    release = (ROOT / "VERSION").read_text(encoding="ascii").strip()
    for name, prefix in COPIES.items():
        text = (ROOT / name).read_text(encoding="utf-8")
        if sys.argv[1:] == ["--write"]:
            text = re.sub(f'(?m)^{prefix}"[^"]*"', f'{prefix}"{release}"', text)
            (ROOT / name).write_text(text, encoding="utf-8")
        if f'\n{prefix}"{release}"' not in text:
            sys.exit(f"{name}: the version is not {release}; run python3 tests/lint/release.py --write")
    if f"\n## {release}" not in (ROOT / "CHANGELOG.md").read_text(encoding="utf-8"):
        sys.exit(f"CHANGELOG.md: there is no section for {release}")


if __name__ == "__main__":
    main()
