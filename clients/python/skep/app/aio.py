"""Moved to _caller/aio.py."""

from .._caller.aio import *  # noqa: F403
