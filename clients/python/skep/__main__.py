"""`python -m skep`."""

import os
import sys

if sys.path[0] == os.getcwd():  # A project's own queue.py or http.py would hide the standard library's.
    del sys.path[0]
from ._cli.main import main  # noqa: E402

sys.exit(main(sys.argv[1:]))
