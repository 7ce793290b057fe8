from pycluster.client.commands.scan import ScanCursor


def test_scan_continues_until_the_cursor_returns_to_zero() -> None:
    cursor = ScanCursor("k*", 100, "string")
    assert cursor.next_command() == ("SCAN", "0", "MATCH", "k*", "COUNT", 100, "TYPE", "string")
    assert cursor.advance([b"17", [b"k1", b"k2"]]) == [b"k1", b"k2"]
    assert cursor.next_command() == ("SCAN", b"17", "MATCH", "k*", "COUNT", 100, "TYPE", "string")
    assert cursor.advance([b"0", []]) == []
    assert cursor.next_command() is None


def test_decoded_zero_cursor_ends_the_scan() -> None:
    cursor = ScanCursor()
    assert cursor.next_command() == ("SCAN", "0")
    cursor.advance(["0", ["k"]])
    assert cursor.next_command() is None
