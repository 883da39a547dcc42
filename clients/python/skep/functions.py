"""Names that programs for Modal import from this module."""

from .app.function import Function, FunctionCall

__all__ = ["Function", "FunctionCall"]
