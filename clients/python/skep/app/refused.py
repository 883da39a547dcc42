"""Moved to _caller/refusals.py."""

from .._caller.refusals import Refused as Refused
