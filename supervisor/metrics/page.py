"""The text that Prometheus reads: each metric with its samples behind it."""

import re

_SPECIAL = re.compile(r'[\\"\n]')
_ESCAPES = {"\\": r"\\", '"': r"\"", "\n": r"\n"}
_NAME = re.compile(r"[a-zA-Z_]\w*", re.ASCII)
_NUMBER = re.compile(r"-?\d{1,20}(\.\d+)?([eE][-+]?\d{1,2})?", re.ASCII)

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"


def labels_of(**labels: str) -> str:
    """Labels as they stand in braces, whatever is in their values."""
    return ",".join(f'{name}="{escape(value)}"' for name, value in labels.items())


def escape(value: str) -> str:
    """A label's value as it stands in quotation marks."""
    return _SPECIAL.sub(lambda found: _ESCAPES[found[0]], value)


def is_number(text: str) -> bool:
    """Whether Prometheus can read it as a value."""
    return _NUMBER.fullmatch(text) is not None


class Page:
    """Collects samples in any order. Those of a metric have to stand together."""

    def __init__(self) -> None:
        self._metrics: dict[str, list[str]] = {}

    def metric(self, name: str, kind: str, meaning: str) -> list[str]:
        """The lines of a metric, to which samples are added; ``kind`` is ``counter``, ``gauge`` and so on."""
        lines = self._metrics.get(name)
        if lines is None:
            lines = self._metrics[name] = [f"# HELP {name} {meaning}\n# TYPE {name} {kind}"]
        return lines

    def add(self, name: str, kind: str, meaning: str, value: float | str, labels: str = "") -> None:
        """Add a sample; one with an invalid ``name`` or a non-numeric ``value`` is left out."""
        if isinstance(value, str) and not is_number(value):
            return
        if name not in self._metrics and not _NAME.fullmatch(name):
            return
        self.metric(name, kind, meaning).append(
            f"{name}{{{labels}}} {value}" if labels else f"{name} {value}"
        )

    def encode(self) -> bytes:
        """The whole text."""
        text = "\n".join("\n".join(lines) for lines in self._metrics.values() if len(lines) > 1)
        return f"{text}\n".encode()
