"""A program with an unchanged `import modal`, on the node's root. It also runs as a script."""

import multiprocessing
import subprocess
import sys
import unittest

import modal
from modal.exception import NotFoundError

app = modal.App("for_modal")


def provider(_=None):
    return modal.App.__module__.partition(".")[0]


@app.function()
def look():
    """Who provides `modal` in the instance, in a child of multiprocessing, and in a subprocess."""
    assert modal.current_function_call_id().startswith("v-")
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        in_child = pool.apply(provider)
    in_subprocess = subprocess.check_output([sys.executable, "-c", "import for_modal; print(for_modal.provider())"], text=True)
    return provider(), in_child, in_subprocess.strip()


@app.local_entrypoint()
def main():
    assert look.remote() == ("skep", "skep", "skep")
    client = modal.Client.from_credentials("id", "secret")
    client.hello()
    unittest.TestCase().assertRaises(NotFoundError, modal.App.lookup, "absent", client=client)
    unittest.TestCase().assertRaises(NotFoundError, modal.Secret.from_name("absent").hydrate, client)
    print("PASS")


if __name__ == "__main__":
    with modal.enable_output(), app.run():
        main()
