"""An application whose texts set the title of a terminal."""

import skep

app = skep.App("titles")
TITLE = "scraped \x1b]0;title\x07"


@app.function(block_network=True, cpu=0.1, memory=128)
def scrape():
    print("log:", TITLE)
    yield f"result: {TITLE}"
    raise ValueError(f"exception: {TITLE}")
