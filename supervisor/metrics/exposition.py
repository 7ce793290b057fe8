"""The Prometheus text exposition format."""

import re

import attrs

_SPECIAL_CHAR_PATTERN = re.compile(r'[\\"\n]')
_ESCAPES = {"\\": r"\\", '"': r"\"", "\n": r"\n"}
_METRIC_NAME_PATTERN = re.compile(r"[a-zA-Z_]\w*", re.ASCII)
_NUMBER_PATTERN = re.compile(r"-?\d{1,20}(\.\d+)?([eE][-+]?\d{1,2})?", re.ASCII)

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"


def format_labels(**labels: str) -> str:
    """Format labels as `name="value"` pairs, escaping the values."""
    return ",".join(f'{name}="{escape(value)}"' for name, value in labels.items())


def escape(value: str) -> str:
    """Escape a label value."""
    return _SPECIAL_CHAR_PATTERN.sub(lambda found: _ESCAPES[found[0]], value)


def is_number(text: str) -> bool:
    """True if `text` is a valid Prometheus sample value."""
    return _NUMBER_PATTERN.fullmatch(text) is not None


class MetricsPage:
    """Collects samples in any order and groups them by metric, as the format requires."""

    def __init__(self) -> None:
        self._metrics: dict[str, list[str]] = {}

    def metric_lines(self, name: str, kind: str, help_text: str) -> list[str]:
        """Return a metric's list of lines, to append samples to. `kind` is its type, such as `counter` or
        `gauge`.
        """
        lines = self._metrics.get(name)
        if lines is None:
            lines = self._metrics[name] = [f"# HELP {name} {help_text}\n# TYPE {name} {kind}"]
        return lines

    def series(self, **labels: str) -> Series:
        """Return a writer for samples with these labels."""
        return Series(self, format_labels(**labels))

    def encode(self) -> bytes:
        """Render the page, omitting metrics without samples."""
        text = "\n".join("\n".join(lines) for lines in self._metrics.values() if len(lines) > 1)
        return f"{text}\n".encode()


@attrs.frozen
class Series:
    """Adds samples that share the formatted `labels` to a page."""

    page: MetricsPage
    labels: str

    def with_labels(self, **labels: str) -> Series:
        """Return a writer with additional labels."""
        return Series(self.page, ",".join(filter(None, (self.labels, format_labels(**labels)))))

    def gauge(self, name: str, help_text: str, value: float | str) -> None:
        self._add(name, "gauge", help_text, value)

    def counter(self, name: str, help_text: str, value: float | str) -> None:
        self._add(name, "counter", help_text, value)

    def _add(self, name: str, kind: str, help_text: str, value: float | str) -> None:
        """Add a sample. It is skipped if `name` is invalid or `value` is not numeric."""
        if _METRIC_NAME_PATTERN.fullmatch(name) and (not isinstance(value, str) or is_number(value)):
            line = f"{name}{{{self.labels}}} {value}" if self.labels else f"{name} {value}"
            self.page.metric_lines(name, kind, help_text).append(line)
