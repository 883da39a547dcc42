"""Prints many lines at once, and ends at once."""

import skep

app = skep.App("burst")


@app.function()
def count(lines: int, width: int) -> None:
    print("".join(f"{number:0{width}}\n" for number in range(lines)), end="", flush=True)


@app.local_entrypoint()
def main(lines: int, width: int) -> None:
    count.remote(lines, width)
