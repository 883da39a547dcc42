"""Values of every kind that needs no package, for values_test.py and as the corpus of values_fuzz.py."""

import array
import collections
import dataclasses
import datetime
import decimal
import enum
import fractions
import json
import pathlib
import types
import uuid
import zoneinfo

from skep.app.value_format import HEAD, MAGIC


@dataclasses.dataclass(frozen=True)
class Jar:
    grams: int
    labels: list = dataclasses.field(default_factory=list)


class Color(enum.Enum):
    RED = (255, 0, 0)


class Mode(enum.Flag):
    READ = 1
    WRITE = 2


Point = collections.namedtuple("Point", "x y")


class TooHeavy(ValueError):
    def __init__(self, grams, *, limit):
        super().__init__(grams)
        self.limit = limit

    def __str__(self):
        return f"{self.args[0]} g exceed {self.limit} g"


BERLIN = zoneinfo.ZoneInfo("Europe/Berlin")
SAMPLES = [
    None, True, -1, 2**80, 1.5, float("inf"), "é\0\ud83d\ude00\U0001f600", '{"$": [', b"\0\xff", bytearray(b"x"), [], {}, (), [1, [2, (3, b"a")], b"bc"],
    {"$": 1}, {"a": {"$": ["tuple", []]}}, {1: b"one", "1": {2}, (b"k", None): frozenset({b"v"})}, collections.OrderedDict(b=1, a=2),
    collections.defaultdict(list, a=[1]), collections.Counter("aab"), collections.deque([1, (2,)], 5), range(1, 10**20, 3), slice(1, None), 1 - 2j,
    uuid.UUID(int=7), decimal.Decimal("1.10"), fractions.Fraction(1, 3), pathlib.Path("a/b"), pathlib.PurePosixPath("/a"), pathlib.PureWindowsPath("c:/a"),
    datetime.date(2020, 2, 29), datetime.time(1, 2, 3, 4), datetime.timedelta(-1, 2, 3), datetime.datetime(2020, 2, 29, 12),
    datetime.datetime(2020, 1, 1, tzinfo=datetime.timezone.utc), datetime.datetime(2021, 10, 31, 2, 30, fold=1, tzinfo=BERLIN), array.array("d", [1, 2]),
    types.SimpleNamespace(a=(1,)), Jar(1, [Jar(2, [b"x"])]), Color.RED, Mode.READ | Mode.WRITE, Point(1, Point(b"", 2)),
]


def message(tree, binary=b""):
    """Writes what no sender would."""
    text = tree if isinstance(tree, bytes) else json.dumps(tree, separators=(",", ":")).encode()
    return HEAD.pack(MAGIC, len(text), len(binary)) + text + binary


def tag(*members):
    return {"$": members}
