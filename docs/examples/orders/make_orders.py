"""Prints 50 MB of made-up orders as CSV, the same on every run."""
import random
import sys

BYTES = 50_000_000

draw = random.Random(1)
size = sys.stdout.write("order,date,customer,product,quantity,price_cents,status\n")
order = 0
while size < BYTES:
    order += 1
    size += sys.stdout.write(
        f"{order},2026-{draw.randint(1, 12):02}-{draw.randint(1, 28):02},customer-{draw.randrange(20_000):05},"
        f"product-{draw.randrange(1000):03},{draw.randint(1, 9)},{draw.randint(99, 19_999)},{'paid' if draw.random() < 0.76 else 'returned'}\n"
    )
