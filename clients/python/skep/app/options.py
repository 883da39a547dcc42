"""The keywords of `App.function` and `App.cls`, and the small values that they take."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypedDict

import skep

from . import place

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from .image import Image
    from .secret import Secret
    from .volume import Volume


class Cron:
    """A schedule with the five fields of crontab: minute, hour, day, month and day of the week.

    Example:
        @app.function(schedule=skep.Cron("30 6 * * 1-5", timezone="Europe/Berlin"))
        def report(): ...
    """

    def __init__(self, cron_string: str, timezone: str = "UTC") -> None:
        self.keys = {"cron": cron_string, "timezone": timezone}


class Period:
    """A schedule with a fixed interval.

    Months cannot be mixed with shorter units, and their number must divide twelve.

    Example:
        @app.function(schedule=skep.Period(hours=6))
        def refresh(): ...
    """

    def __init__(self, *, years: int = 0, months: int = 0, weeks: int = 0, days: int = 0, hours: int = 0, minutes: int = 0, seconds: float = 0) -> None:
        total, months = (((weeks * 7 + days) * 24 + hours) * 60 + minutes) * 60 + seconds, years * 12 + months
        if months and (total or 12 % months):
            place.refuse("this Period, since months differ in length", "use Cron")
        if not months and total < 1:
            raise skep.Invalid(f"{place.caller()}: a Period must be at least one second")
        self.keys = {"cron": f"0 0 1 */{months} *" if months else f"@every {round(total)}s"}


class Retries:
    """How often a failed call is repeated, and how long Skep waits between the attempts.

    The first wait is `initial_delay` seconds. Each further wait is `backoff_coefficient` times as
    long, up to `max_delay` seconds. The coefficient is rounded to a whole number.

    Example:
        @app.function(retries=skep.Retries(max_retries=5, initial_delay=2))
        def fetch(url: str): ...
    """

    def __init__(self, *, max_retries: int, backoff_coefficient: float = 2.0, initial_delay: float = 1.0, max_delay: float = 60.0) -> None:
        if backoff_coefficient != round(backoff_coefficient):
            place.note(f"{place.caller()}: backoff_coefficient= is rounded to {round(backoff_coefficient)}")
        self.max_retries = max_retries
        self.keys = {"max": max_retries, "factor": round(backoff_coefficient), "backoff": f"{round(initial_delay * 1000)}ms",
                     "cap": f"{round(max(max_delay, initial_delay) * 1000)}ms"}


class Options(TypedDict, total=False):
    image: Image | None
    env: Mapping[str, str | None] | None
    secrets: Collection[Secret] | None
    volumes: Mapping[Any, Volume] | None
    schedule: Cron | Period | None
    gpu: str | Sequence[str] | None
    cpu: float | tuple[float, float] | None
    memory: int | tuple[int, int] | None  # MiB
    ephemeral_disk: int | None  # MiB
    min_containers: int | None
    max_containers: int | None
    buffer_containers: int | None
    scaledown_window: float | None
    retries: int | Retries | None
    timeout: float | None
    startup_timeout: float | None
    name: str | None
    is_generator: bool | None
    serialized: bool | None
    include_source: bool | None
    nonpreemptible: bool | None
    enable_memory_snapshot: bool | None
    experimental_options: Mapping[str, Any] | None
    block_network: bool | None
    allow_pickle: bool | None
    manifest: Mapping[str, Any] | None  # any other keys of skep.yaml


def checked(what: str, given: Mapping[str, Any]) -> dict[str, Any]:
    """The keywords that have a value."""
    if given.get("cloud") == "auto":  # asks for no particular cloud
        given = {**given, "cloud": None}
    place.refuse_keywords(what, {key: value for key, value in given.items() if key not in Options.__annotations__})
    options = {key: value for key, value in given.items() if value is not None and key in Options.__annotations__}
    # A memory snapshot of a function with a GPU always includes the device's memory.
    for key in options.get("experimental_options", {}).keys() - {"enable_gpu_snapshot"}:
        place.refuse(f"the experimental option {key}")
    if options.get("nonpreemptible"):
        place.note(f"{place.caller()}: nonpreemptible= cannot be promised: work of a higher priority, or another namespace's share, can take the capacity")
    if options.get("serialized"):
        place.note(f"{place.caller()}: an instance imports this file, whatever serialized= says")
    if isinstance(options.get("retries"), int):
        options["retries"] = Retries(max_retries=options["retries"], backoff_coefficient=1)
    kinds = {"image": "Image", "schedule": "Cron Period", "retries": "Retries", "secrets": "list tuple set frozenset", "gpu": "str list tuple"}
    for key, names in kinds.items():
        if key in options and not {kind.__name__ for kind in type(options[key]).__mro__} & set(names.split()):
            raise skep.Invalid(f"{place.caller()}: {key}= cannot be a {type(options[key]).__name__}")
    return options
