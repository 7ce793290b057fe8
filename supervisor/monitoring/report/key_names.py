"""Formats key names, which are arbitrary bytes, for display."""

lazy from rich.cells import cell_len, set_cell_size


def format_key(name: str, *, width: int | None = None) -> str:
    """Format a key name unambiguously on one line.

    Args:
        name: The key, decoded with `surrogateescape`.
        width: The maximum display width. Longer names are truncated with `…`.

    Returns:
        The name with unprintable bytes escaped like `\\x0a` and with backslashes doubled, so that different
        keys never look alike.
    """
    text = "".join(map(_escape_character, name[: None if width is None else width + 1]))
    if width is None:
        return text
    # East Asian characters are two cells wide.
    return text if cell_len(text) <= width else f"{set_cell_size(text, width - 1)}…"


def _escape_character(character: str) -> str:
    if character == "\\":
        return "\\\\"
    if character.isprintable():
        return character
    return "".join(f"\\x{byte:02x}" for byte in character.encode("utf-8", "surrogateescape"))
