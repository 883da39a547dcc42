"""`lazy.encoding`. The client in an application of release 0.2.0 also imports this module."""

from .._caller.encoding import check_keys, convert, plain

__all__ = ["check_keys", "convert", "plain"]
