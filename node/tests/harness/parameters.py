"""The command line's settings, for modules that need them when they are imported."""

from pathlib import Path
from types import SimpleNamespace

# plugin.py fills these before any test module is imported.
options = SimpleNamespace(binary=None, engine=None, keep=False)
given = {}
declared = set()


class Parameters:
    """A module's sizes and inputs, which `--param NAME=VALUE` overrides, and the `binary` under test.

    A value has the type of its default, and a list is separated by commas. A type as the default stands for None.
    Values are looked up on use, because pytest may import a conftest.py before it has read the command line.
    """

    def __init__(self, **defaults):
        declared.update(defaults)
        self._defaults = defaults

    @property
    def binary(self):
        return options.binary

    def __getattr__(self, name):
        if name not in self._defaults:
            raise AttributeError(name)
        default = self._defaults[name]
        if name in given:
            return _parse(given[name], default)
        return None if isinstance(default, type) else default


def _parse(text, default):
    if isinstance(default, list):
        return [_parse(item, default[0]) for item in text.split(",")]
    kind = default if isinstance(default, type) else type(default)
    if kind is bool:
        return {"yes": True, "no": False}[text]
    return Path(text).resolve() if issubclass(kind, Path) else kind(text)
