"""Objects of classes that declare their fields: enums, named tuples, dataclasses and pydantic models.

The receiver must have imported the class. Dataclasses and models must also be the application's own, since an invoker could otherwise forge a
library's object that holds a command or a path.
"""

from __future__ import annotations

import enum
import os
import sys

from .value_format import Unfit, class_name, expect, imported_class
from .value_writer import Writer, tag

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_STANDARD_LIBRARY = os.path.dirname(os.__file__) + os.sep


def _is_own(kind: type) -> bool:
    path = getattr(sys.modules.get(kind.__module__), "__file__", None)
    if not path or kind.__module__.partition(".")[0] == "skep":
        return kind.__module__ == "__main__"
    return not path.startswith(_STANDARD_LIBRARY) and not {"site-packages", "dist-packages"} & set(path.split(os.sep))


def _form(kind: type) -> str | None:
    if issubclass(kind, enum.Enum):
        return "enum"
    if issubclass(kind, tuple):
        return "tuple" if hasattr(kind, "_fields") else None
    if not _is_own(kind):
        return None
    if hasattr(kind, "__dataclass_fields__"):
        return "dataclass"
    return "model" if any(base.__name__ == "BaseModel" and base.__module__.startswith("pydantic.") for base in kind.__mro__) else None


def _field_names(kind: type) -> list[str]:
    return [field.name for field in sys.modules["dataclasses"].fields(kind)]


def write(writer: Writer, value: Any) -> object:
    """None if the class is not a record."""
    kind = type(value)
    form, name = _form(kind), class_name(kind)
    if form is None:
        return None
    if imported_class(kind.__module__, kind.__qualname__) is not kind:
        if form == "tuple":
            return None
        raise Unfit("its class must be defined at the top level of a file, and have no __del__")
    if form == "enum":
        state = [value.name, *writer.each([value.value if issubclass(kind, (enum.Flag, int, str)) else None])]
    elif form == "tuple":
        state = writer.each(value, kind._fields, ".{}")
    else:
        if form == "model":
            fields = {**vars(value), **(getattr(value, "__pydantic_extra__", None) or {})}
        else:  # __post_init__ may have added attributes.
            fields = {key: member for key, member in getattr(value, "__dict__", {}).items() if not hasattr(kind, key) and not key.startswith("__")}
            fields.update((key, getattr(value, key)) for key in _field_names(kind) if hasattr(value, key))
        given = sorted(value.model_fields_set if hasattr(kind, "model_construct") else value.__fields_set__) if form == "model" else []
        state = [list(fields), writer.each(fields.values(), fields, ".{}"), given]
    return tag("record", form, *name, *state)


def _read_object(kind: Any, form: str, names: Any, members: Any, given: Any) -> object:
    fields = {expect(name, str): member for name, member in zip(expect(names, list), expect(members, list))}
    if form == "model":
        return (getattr(kind, "model_construct", None) or kind.construct)({expect(name, str) for name in expect(given, list)}, **fields)
    made, declared = object.__new__(kind), _field_names(kind)
    for field in sys.modules["dataclasses"].fields(kind):  # The sender may have an older version of the class.
        if field.name not in fields and callable(field.default_factory):
            fields[field.name] = field.default_factory()
        elif field.name not in fields and field.init and not hasattr(kind, field.name):
            raise Unfit(f"a {kind.__qualname__} lacks the field {field.name}")
    for name, member in fields.items():
        if name not in declared and (hasattr(kind, name) or name.startswith("__")):
            raise ValueError(f"{name} is not a field of {kind.__qualname__}")
        object.__setattr__(made, name, member)
    return made


def read(form: str, module: str, name: str, *state: Any) -> object:
    kind: Any = imported_class(expect(module, str), expect(name, str))
    if kind is None and form == "tuple":
        return state
    if kind is None and form == "enum" and state[1] is not None:
        return state[1]
    if kind is None or _form(kind) != expect(form, str):
        raise Unfit(f"{module[:100]}.{name[:100]} is not a dataclass, model, enum or named tuple that this side has imported from the application's files")
    if form == "enum":
        return kind(expect(state[1], int)) if issubclass(kind, enum.Flag) else kind[expect(state[0], str)]
    if form == "tuple":
        if len(state) != len(kind._fields):
            raise Unfit(f"{name} has {len(kind._fields)} fields on this side, and {len(state)} on the other")
        return tuple.__new__(kind, state)
    return _read_object(kind, form, *state)
