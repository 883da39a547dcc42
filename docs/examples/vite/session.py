"""Develops a page with Vite in a sandbox, saves the sandbox, and continues in two copies.

The node needs root, as with `skep dev --sudo`.

    skep deploy studio && python3 session.py
"""

import skep

PAGE = '<h1></h1><script type="module" src="/main.js"></script>'
MODULE = 'document.querySelector("h1").textContent = "{}";\nimport.meta.hot.accept();\n'


def serve(box: skep.Sandbox) -> str:
    """Starts Vite with its default settings, and returns a link to it."""
    vite, output = box.start("node_modules/.bin/vite 2>&1", drop=True), b""
    while b"ready in" not in output:
        output += vite.read()[0]
        if vite.code is not None:
            raise RuntimeError(output.decode())
    return box.url(5173)


studio = skep.function("studio")
with studio.sandbox() as first:
    first.run("npm install vite@6", check=True)
    first.write("index.html", PAGE)
    first.write("main.js", MODULE.format("Draft"))
    input(f"Open this page, then press Enter: {serve(first)}\n")
    first.write("main.js", MODULE.format("Edited"))
    input("The page changes without a reload. Press Enter to save.\n")
    first.save("site")

with studio.sandbox(saved="site") as left, studio.sandbox(saved="site") as right:
    right.write("main.js", MODULE.format("Another idea"))
    input(f"Each copy has its own files. Press Enter to end them: {serve(left)} {serve(right)}\n")
