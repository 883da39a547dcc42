"""Adds each customer's running total to the paid orders of a CSV file."""
import collections
import csv
import io
import tempfile
from typing import BinaryIO

import skep

COLUMNS = ["order", "date", "customer", "product", "quantity", "price_cents", "status"]


def totals(payload: BinaryIO) -> io.TextIOWrapper:
    rows = csv.reader(io.TextIOWrapper(payload, encoding="utf-8", newline=""))
    if next(rows, None) != COLUMNS:
        raise skep.Final(f"the first line must be {','.join(COLUMNS)}")
    result = tempfile.TemporaryFile("w+", encoding="utf-8", newline="")
    writer = csv.writer(result, lineterminator="\n")
    writer.writerow(["order", "date", "customer", "amount_cents", "customer_total_cents"])
    spent: dict[str, int] = collections.defaultdict(int)
    for row in rows:
        try:
            order, date, customer, _, quantity, price, status = row
            amount = int(quantity) * int(price)
        except ValueError as error:
            raise skep.Final(f"line {rows.line_num}: {error}") from None
        if status == "paid":
            spent[customer] += amount
            writer.writerow([order, date, customer, amount, spent[customer]])
    return result
