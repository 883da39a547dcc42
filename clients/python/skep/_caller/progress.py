"""The progress of a map."""

from __future__ import annotations

import dataclasses


@dataclasses.dataclass(frozen=True)
class Progress:
    """How far a map is.

    `ended` includes `failed`. `total` is None while the number of inputs is unknown.

    Example:
        def show(now: skep.Progress) -> None:
            print(f"{now.ended} of {now.total}")

        small = list(skep.function("thumbnail").map(pictures, progress=show))
    """

    spawned: int
    ended: int
    failed: int
    total: int | None
