"""Objects of classes that declare their fields: enums, named tuples, dataclasses and pydantic models.

The receiver must have imported the class. Dataclasses and models must also be the application's own, since an invoker could otherwise forge a
library's object that holds a command or a path.
"""

from __future__ import annotations

import enum
import os
import sys

from .value_format import NotSent, Unfit, class_name, expect, imported_class
from .value_reader import mapping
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


def _is_state(kind: type, name: str) -> bool:
    """An object's attribute may hide a default of its class, but neither a method nor a property."""
    found = next((vars(base)[name] for base in kind.__mro__ if name in vars(base)), None)
    return not (name.startswith("__") or callable(found) or hasattr(type(found), "__get__"))


def _model_fields(kind: Any) -> tuple[dict[str, Any], bool]:
    """The declared fields, and whether the model is of pydantic 2."""
    return (kind.model_fields, True) if hasattr(kind, "model_construct") else (kind.__fields__, False)


def _write_model(writer: Writer, value: Any) -> list[object]:
    kind = type(value)
    declared, is_v2 = _model_fields(kind)
    state = {key: member for key, member in vars(value).items() if key in declared or _is_state(kind, key)}
    fields = {key: member for key, member in state.items() if not key.startswith("_") or key in declared}
    private = {key: member for key, member in state.items() if key not in fields}
    private.update((key, getattr(value, key)) for key in kind.__private_attributes__ if hasattr(value, key))
    public: list[object] = [list(fields), writer.each(fields.values(), fields, ".{}"), sorted(value.model_fields_set if is_v2 else value.__fields_set__)]
    extra = writer.pairs(getattr(value, "__pydantic_extra__", None) or {})
    lenient, writer.lenient = writer.lenient, True  # Private attributes often hold a lock or a connection.
    try:
        return [*public, *extra, *writer.pairs(private)] if extra[0] or private else public
    finally:
        writer.lenient = lenient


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
    elif form == "model":
        state = _write_model(writer, value)
    else:  # __post_init__ may have added attributes.
        fields = {key: member for key, member in getattr(value, "__dict__", {}).items() if _is_state(kind, key)}
        fields.update((key, getattr(value, key)) for key in _field_names(kind) if hasattr(value, key))
        state = [list(fields), writer.each(fields.values(), fields, ".{}"), []]
    return tag("record", form, *name, *state)


def _named(names: Any, members: Any) -> dict[str, Any]:
    return {expect(name, str): member for name, member in zip(expect(names, list), expect(members, list))}


def _take_declared(declared: dict[str, Any], sent: dict[str, Any], known: dict[str, Any]) -> dict[str, Any]:
    """Moves a model's fields or private attributes out of `sent`. The sender may have an older version of the class, so defaults fill the gaps."""
    found: dict[str, Any] = {}
    for name, field in declared.items():
        if name in sent:
            found[name] = sent.pop(name)
        elif field.default_factory is not None:
            found[name] = field.default_factory(*[{**known, **found}] if getattr(field, "default_factory_takes_validated_data", False) else [])
        elif not type(field.default).__name__.endswith("UndefinedType") and getattr(field, "required", False) is not True:
            found[name] = field.get_default()
    return found


def _read_model(kind: Any, sent: dict[str, Any], given: Any, *more: Any) -> object:
    """Sets the state as pydantic's __setstate__ does. model_construct would resolve aliases, and run model_post_init again."""
    made, (declared, is_v2), attributes = object.__new__(kind), _model_fields(kind), kind.__private_attributes__
    extra, hidden = (mapping(*more[:2]), _named(*more[2:])) if more else ({}, {})
    hidden = {name: member for name, member in hidden.items() if type(member) is not NotSent or not getattr(attributes.get(name), "default_factory", None)}
    vars(made).update(_take_declared(declared, sent, {}))
    private = _take_declared(attributes, hidden, vars(made))
    vars(made).update((name, member) for name, member in {**({} if is_v2 else sent), **hidden}.items() if name not in declared and _is_state(kind, name))
    slots: dict[str, Any] = {"__pydantic_fields_set__" if is_v2 else "__fields_set__": {expect(name, str) for name in expect(given, list)}}
    if is_v2:
        slots["__pydantic_extra__"] = {**sent, **extra} if extra or kind.model_config.get("extra") == "allow" else None
        slots["__pydantic_private__"] = private if attributes else None
    for name, member in (slots if is_v2 else {**slots, **private}).items():
        if member is not None or not getattr(kind, "__pydantic_root_model__", False):  # A RootModel has None in its class.
            object.__setattr__(made, name, member)
    return made


def _read_dataclass(kind: Any, fields: dict[str, Any]) -> object:
    made, declared = object.__new__(kind), _field_names(kind)
    for field in sys.modules["dataclasses"].fields(kind):  # The sender may have an older version of the class.
        if field.name not in fields and callable(field.default_factory):
            fields[field.name] = field.default_factory()
        elif field.name not in fields and field.init and not hasattr(kind, field.name):
            raise Unfit(f"a {kind.__qualname__} lacks the field {field.name}")
    for name, member in fields.items():
        if name not in declared and not _is_state(kind, name):
            raise ValueError(f"{name} is not a field of {kind.__qualname__}")
        object.__setattr__(made, name, member)
    return made


def read(form: str, module: str, name: str, *state: Any) -> object:
    kind: Any = imported_class(expect(module, str), expect(name, str))
    if expect(form, str) == "tuple" and kind is None:
        return state
    if kind is None and form == "enum" and state[1] is not None:
        return state[1]
    if kind is None or _form(kind) != form:
        raise Unfit(f"{module[:100]}.{name[:100]} is not a dataclass, model, enum or named tuple that this side has imported from the application's files")
    if form == "enum":
        return kind(expect(state[1], int)) if issubclass(kind, enum.Flag) else kind[expect(state[0], str)]
    if form == "tuple":
        if len(state) != len(kind._fields):
            raise Unfit(f"{name} has {len(kind._fields)} fields on this side, and {len(state)} on the other")
        return tuple.__new__(kind, state)
    fields = _named(*state[:2])
    return _read_model(kind, fields, *state[2:]) if form == "model" else _read_dataclass(kind, fields)
