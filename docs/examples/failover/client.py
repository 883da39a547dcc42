#!/usr/bin/env python3
"""Requests a URL four times a second, and prints the longest time between two answers when its input ends.

    python3 client.py URL
"""

import http.client
import select
import sys
import time
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

EVERY_SECONDS, TIMEOUT_SECONDS = 0.25, 5
url = urllib.parse.urlsplit(sys.argv[1])
answered = [time.monotonic()]


def request() -> None:
    # Not every resolver knows the names under localhost.
    host = "127.0.0.1" if url.netloc.split(":")[0].endswith(".localhost") else url.netloc.split(":")[0]
    connection = (http.client.HTTPSConnection if url.scheme == "https" else http.client.HTTPConnection)(host, url.port, timeout=TIMEOUT_SECONDS)
    try:
        connection.request("POST", url.path, '"ping"', {"Host": url.netloc, "Content-Type": "application/json"})
        if connection.getresponse().status == 200:
            answered.append(time.monotonic())
    except (OSError, http.client.HTTPException):
        pass
    finally:
        connection.close()


with ThreadPoolExecutor(int(TIMEOUT_SECONDS / EVERY_SECONDS) + 2) as pool:
    while not select.select([sys.stdin], [], [], EVERY_SECONDS)[0]:
        pool.submit(request)
    ended = time.monotonic()
times = sorted([*answered, ended])
print(f"{max(b - a for a, b in zip(times, times[1:])):.1f}")
