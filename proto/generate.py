"""Generates the C declarations of skep.proto. The build runs it.

usage: generate.py SKEP_PROTO VERSION_H PROTOC_C DIRECTORY

It writes these files into DIRECTORY, each only if its content changes:

    skep.rows.h       the types and their fields, as macros; proto/message.h explains them
    skep.since.h      their cluster versions, as macros; proto/need.c explains them
    skep.pb-c.[ch]    the output of protoc-c

It reads only the part of the protobuf language that the codec supports, with one statement on each line, and refuses everything else.
"""

from __future__ import annotations

import re
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

KINDS = {"uint32": "U32", "uint64": "U64", "bool": "BOOL", "string": "STR", "bytes": "BYTES"}
# The two types that have a `oneof body`, with their other fields, which proto/codec.c handles by name.
WRAPPERS = {"Envelope": ("version", "request", "term"), "Command": ("time_ms", "by")}
SNAPSHOT_TYPES = ("State", "StateJob")

COMMENT = re.compile(r'("[^"\n]*")|//.*')
OPTION_DECLARATIONS = re.compile(r'^import "google/protobuf/descriptor.proto";|^(enum BytesKind|message Replicated|extend [\w.]+Options) \{[^}]*\}', re.M)
TYPE_OPTION = re.compile(r'option \(replicated\) = \{(?:since: ([1-9]\d*), feature: "([^"\\]+)", )?fields: (\d+)\};')
FIELD = re.compile(r"((repeated )?(\w+) ([a-z][a-z0-9_]*) = ([1-9]\d*))(?: \[(.+)\])?;")
FIELD_OPTIONS = re.compile(r'(?:\(bytes_kind\) = (ID|DIGEST), )?(?:\(since\) = ([1-9]\d*), \(feature\) = "([^"\\]+)", )?')


class SchemaError(Exception):
    def __init__(self, line: int, text: str) -> None:
        super().__init__(f"{line}: error: {text}")


@dataclass
class Version:
    line: int
    since: int
    feature: str


@dataclass
class Field:
    line: int
    name: str
    number: int
    type: str
    kind: str  # Empty for a nested type.
    repeated: bool
    version: Version | None


@dataclass
class Type:
    line: int
    name: str
    fields: list[Field]
    bodies: list[Field]
    version: Version | None = None
    original_fields: int = 0


def snake(name: str) -> str:
    return re.sub(r"\B(?=[A-Z])", "_", name).lower()


# ---- Reading ----


def read_field(line: int, match: re.Match[str]) -> Field:
    _, repeated, type_name, name, number, option_text = match.groups()
    options = FIELD_OPTIONS.fullmatch(f"{option_text}, " if option_text else "")
    if not options:
        raise SchemaError(line, 'cannot read the options: write `(bytes_kind) = ID` or DIGEST, `(since) = N, (feature) = "NAME"`, or both in this order')
    kind, since, feature = options.groups()
    if kind and type_name != "bytes":
        raise SchemaError(line, f"{name} is not of the type bytes: remove (bytes_kind)")
    if repeated and type_name in KINDS:
        raise SchemaError(line, f"the codec has no lists of {type_name}: repeat a message, such as Text")
    version = Version(line, int(since), feature) if since else None
    return Field(line, name, int(number), type_name, kind or KINDS.get(type_name, ""), bool(repeated), version)


def read(source: str) -> tuple[dict[str, Type], str]:
    """Returns the types by name, and the source without comments and options, with the same line numbers."""
    source = OPTION_DECLARATIONS.sub(lambda found: "\n" * found[0].count("\n"), COMMENT.sub(r"\1", source))
    types: dict[str, Type] = {}
    plain = []
    current: Type | None = None
    in_oneof = False
    for line, text in enumerate(map(str.strip, source.split("\n")), 1):
        if not current and (match := re.fullmatch(r"message ((?:[A-Z][a-z0-9]+)+) \{", text)):
            if match[1] in types:
                raise SchemaError(line, f"{match[1]} is already declared on line {types[match[1]].line}: choose another name")
            current = types[match[1]] = Type(line, match[1], [], [])
        elif current and not current.version and (match := TYPE_OPTION.fullmatch(text)):
            current.version, current.original_fields = Version(line, int(match[1] or 1), match[2] or ""), int(match[3])
            text = ""
        elif current and (match := FIELD.fullmatch(text)):
            (current.bodies if in_oneof else current.fields).append(read_field(line, match))
            text = f"{match[1]};"
        elif current and current.name in WRAPPERS and text == "oneof body {":
            in_oneof = True
        elif current and text == "}":
            current, in_oneof = current if in_oneof else None, False
        elif text and not re.fullmatch(r'syntax = "proto3";|package skep\.v1;|reserved [^;]+;', text):
            raise SchemaError(line, f"cannot read `{text}`: write one of `message CamelCase {{`, `[repeated] TYPE name = N [OPTIONS];`, "
                              '`option (replicated) = {since: N, feature: "NAME", fields: N};`, `reserved N;` and `}` on each line')
        plain.append(text)
    return types, "\n".join(plain)


def with_nested(types: dict[str, Type], roots: Iterable[str]) -> list[str]:
    """Returns the roots and all types in them, each after the types that it contains."""
    ordered: list[str] = []

    def visit(path: list[str]) -> None:
        if path[-1] in ordered:
            return
        for field in types[path[-1]].fields:
            if field.type in path:
                raise SchemaError(field.line, f"{field.type} contains itself, which the codec does not support: use a flat list")
            if not field.kind:
                visit([*path, field.type])
        ordered.append(path[-1])

    for root in roots:
        visit([root])
    return ordered


# ---- Checks ----


def check_structure(owner: Type, types: dict[str, Type]) -> None:
    for field in owner.fields:
        if not field.kind and field.type not in types:
            raise SchemaError(field.line, f"unknown type {field.type}: use {', '.join(KINDS)} or a message of this file")
        if owner.name in WRAPPERS and field.name not in WRAPPERS[owner.name]:
            raise SchemaError(field.line, f"the codec would ignore {owner.name}.{field.name}: move it into `oneof body`, or into one of its types")
    for body in owner.bodies:
        if body.type not in types or body.name != snake(body.type) or body.version:
            raise SchemaError(body.line, "a body is a message of this file, named after it and without options: write `SomeType some_type = N;`")


def check_version(version: Version, above: int, latest: int) -> None:
    if version.since > latest:
        raise SchemaError(version.line, f"version {version.since} is above VERSION_LATEST, which is {latest}: raise VERSION_LATEST in proto/version.h")
    if version.since <= above:
        raise SchemaError(version.line,
                          f"each cluster with this type has version {version.since}: remove `since` and `feature`, and count the field in `fields`")


def check_replicated(owner: Type, oldest: int, latest: int) -> None:
    advice = "where N is VERSION_LATEST of proto/version.h"
    if not owner.version:
        raise SchemaError(owner.line, f"{owner.name} is replicated and has no version: "
                          f'add `option (replicated) = {{since: N, feature: "NAME", fields: {len(owner.fields)}}};`, {advice}')
    if owner.version.feature:
        check_version(owner.version, oldest, latest)
    for field in owner.fields:
        if field.version and not field.kind and not field.repeated:
            raise SchemaError(field.line, f"{owner.name}.{field.name} would be required, and older data lacks it: make it repeated, with at most one entry")
        if field.version:
            check_version(field.version, max(oldest, owner.version.since), latest)
    plain = [field for field in owner.fields if not field.version]
    if len(plain) > owner.original_fields:
        raise SchemaError(plain[-1].line, f'a new field of {owner.name} is replicated and has no version: add `[(since) = N, (feature) = "NAME"]`, {advice}')
    # A gap would let a later field pass without a version.
    if len(plain) < owner.original_fields:
        raise SchemaError(owner.version.line, f"{owner.name} has had {owner.original_fields} fields without a version: stored data needs all of them")


def check_unreplicated(owner: Type) -> None:
    for version in (owner.version, *(field.version for field in owner.fields)):
        if version:
            raise SchemaError(version.line, f"no command and no snapshot contains {owner.name}: remove the version, or add the type to Command or State")


# ---- Writing ----


def macro(head: str, rows: Iterable[str]) -> str:
    return " \\\n    ".join([f"#define {head}", *rows])


def header(macros: Iterable[str]) -> str:
    return "\n\n".join(["/* Generated from proto/skep.proto. Do not edit. */\n#pragma once", *macros]) + "\n"


def row_macros(types: dict[str, Type], messages: list[str], commands: list[str]) -> Iterator[str]:
    names = with_nested(types, sorted(types.keys() - WRAPPERS.keys()))
    for name in names:
        rows = (f"F({f.kind}, {f.name})" if f.kind else f"{'L' if f.repeated else 'M'}({snake(f.type)}, {f.name})" for f in types[name].fields)
        yield macro(f"FIELDS_{snake(name)}(F, L, M)", rows)
    yield macro("PARTS(P)", (f"P({snake(name)}, {name})" for name in names if name not in messages + commands))
    for head, bodies in (("MESSAGES(X)", messages), ("COMMANDS(X)", commands)):
        yield macro(head, (f"X({snake(name)}, {name}, {snake(name).upper()})" for name in bodies))


def since_macros(replicated: list[Type]) -> Iterator[str]:
    yield macro("SINCE_TYPES(T)", (f'T({snake(t.name)}, {t.version.since}, "{t.version.feature}")' for t in replicated if t.version))
    later = [(f.kind, f'{snake(t.name)}, {f.name}, {f.version.since}, "{f.version.feature}"') for t in replicated for f in t.fields if f.version]
    yield macro("SINCE_FIELDS(F, L)", (f"F({kind}, {rest})" if kind else f"L({rest})" for kind, rest in later))


def headers(types: dict[str, Type], oldest: int, latest: int) -> dict[str, str]:
    """Checks the types, and returns the content of each macro header by its name."""
    for each in types.values():
        check_structure(each, types)
    messages, commands = ([body.type for body in types[name].bodies] for name in ("Envelope", "Command"))
    replicated = with_nested(types, [*SNAPSHOT_TYPES, *commands])
    for each in types.values():
        if each.name in replicated:
            check_replicated(each, oldest, latest)
        else:
            check_unreplicated(each)
    return {"skep.rows.h": header(row_macros(types, messages, commands)), "skep.since.h": header(since_macros([types[name] for name in replicated]))}


def run_protoc(program: str, plain: str) -> dict[str, str]:
    """Returns protoc-c's files by name. Given the options, it would need descriptor.proto and its generated code; given the comments, it would copy them."""
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "skep.proto").write_text(plain, encoding="utf-8")
        if subprocess.run([program, "--c_out=.", "skep.proto"], cwd=directory, check=False).returncode != 0:
            sys.exit(f"{program} failed")
        return {name: Path(directory, name).read_text(encoding="utf-8") for name in ("skep.pb-c.c", "skep.pb-c.h")}


def main() -> None:
    if len(sys.argv) != 5:
        sys.exit("usage: generate.py SKEP_PROTO VERSION_H PROTOC_C DIRECTORY")
    schema, version_h, protoc, directory = sys.argv[1:]
    versions = re.search(r"^enum \{ VERSION_OLDEST = (\d+), VERSION_LATEST = (\d+) \};$", Path(version_h).read_text(encoding="utf-8"), re.M)
    if not versions:
        sys.exit(f"{version_h}: error: the line `enum {{ VERSION_OLDEST = N, VERSION_LATEST = N }};` is missing")
    try:
        types, plain = read(Path(schema).read_text(encoding="utf-8"))
        files = headers(types, int(versions[1]), int(versions[2])) | run_protoc(protoc, plain)
    except SchemaError as error:
        sys.exit(f"{schema}:{error}")
    Path(directory).mkdir(parents=True, exist_ok=True)
    for name, content in files.items():
        path = Path(directory, name)
        if not path.exists() or path.read_text(encoding="utf-8") != content:
            path.unlink(missing_ok=True)  # An earlier build may have run as root.
            path.write_text(content, encoding="utf-8")


if __name__ == "__main__":
    main()
