"""The `object_id` of an image that consists of steps, and the way back to those steps.

The cluster caches what the steps build, but does not know the Image. So this machine keeps the
steps, which may name its files. Steps with a secret, a volume or a function stay in this process.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import tempfile

from .. import exception
from . import deploy_tool, place
from .image import STEPS_PREFIX, Step
from .image_plan import digest

_known: dict[str, tuple[Step, ...]] = {}


def _store(image_id: str, text: str) -> None:
    folder = deploy_tool.cache() / "images"
    folder.mkdir(exist_ok=True)
    descriptor, partial = tempfile.mkstemp(dir=folder)
    with open(descriptor, "w", encoding="utf-8") as file:
        file.write(text)
    os.replace(partial, folder / image_id)


def remember(steps: tuple[Step, ...]) -> str:
    """Returns the ID. Equal steps of plain values have the same ID in every process."""
    try:
        text = json.dumps([[step.kind, step.value, step.options] for step in steps])
    except TypeError:
        text = ""
    image_id = STEPS_PREFIX + (digest(text) if text else digest(os.getpid(), id(steps)))
    if text and image_id not in _known:
        with contextlib.suppress(OSError):  # The cache may be read-only.
            _store(image_id, text)
    _known[image_id] = steps
    return image_id


def steps_of(image_id: str) -> tuple[Step, ...]:
    if image_id in _known:
        return _known[image_id]
    if re.fullmatch(r"[a-z0-9-]+", image_id):
        with contextlib.suppress(OSError, ValueError, TypeError):
            rows = json.loads((deploy_tool.cache() / "images" / image_id).read_bytes())
            return tuple(Step(*row) for row in rows)
    raise exception.NotFoundError(
        f"{place.caller()}: this machine does not know the image {image_id}; state its steps "
        "again, or use an image of Sandbox.snapshot_filesystem"
    )
