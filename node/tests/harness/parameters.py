"""The command line's settings, for modules that need them when they are imported."""

from pathlib import Path
from types import SimpleNamespace

# plugin.py fills these before any test module is imported.
options = SimpleNamespace(binary=None, engine=None, keep=False)
given = {}
declared = set()


def parameters(**defaults):
    """Declares a module's sizes and inputs, which `--param NAME=VALUE` overrides. The result also has `binary`.

    A value has the type of its default, and a list is separated by commas. A type as the default stands for None.
    """
    declared.update(defaults)
    values = {name: None if isinstance(default, type) else default for name, default in defaults.items()}
    values |= {name: _parse(given[name], default) for name, default in defaults.items() if name in given}
    return SimpleNamespace(binary=options.binary, **values)


def _parse(text, default):
    if isinstance(default, list):
        return [_parse(item, default[0]) for item in text.split(",")]
    kind = default if isinstance(default, type) else type(default)
    if kind is bool:
        return {"yes": True, "no": False}[text]
    return Path(text).resolve() if issubclass(kind, Path) else kind(text)
