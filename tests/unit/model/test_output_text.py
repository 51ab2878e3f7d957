"""The conversion of a job's output to text."""

import pytest

from leader.model.job_status import OutputTextDecoder, escape_output


@pytest.mark.parametrize(
    ("output", "text"),
    [
        ("\x1b[1;31mERROR\x1b[0m \x1b[38:5:9mdisk\x1b(B\x1b[m", "ERROR disk"),
        ("a\n\r 10%\x1b[K\r\x1b[2K\r100%\r\x1b[K\nb", "a\n 10%\n100%\nb"),
        ("\ra\r\n\r\nb\r\r\n\nc\r", "a\n\nb\n\nc\n"),
        ("1:00\u202fPM\t12\xa0€", "1:00\u202fPM\t12\xa0€"),
        ("\x1b[2J\x1b]0;title\a\x9b\u202e\u2028\0\b", r"\x1b[2J\x1b]0;title\x07\x9b\u202e\u2028\x00\x08"),
        ("\x1b\x1b[m[31m", r"\x1b[31m"),
        ("\x1b[" + "1" * 65 + "m", r"\x1b[" + "1" * 65 + "m"),
        ("cut \x1b[3", r"cut \x1b[3"),
        ("\udcff \udce2\udc82", r"\xff \xe2\x82"),
    ],
)
def test_output_becomes_the_same_readable_text_in_chunks_of_any_size(output, text):
    """Only colours, erase-line codes and CRs are not escaped."""
    data = output.encode(errors="surrogateescape")
    assert escape_output(data) == text
    for size in range(1, len(data)):
        decoder = OutputTextDecoder()
        parts = [decoder.decode(data[start : start + size]) for start in range(0, len(data), size)]
        assert "".join(parts) + decoder.decode(b"", final=True) == text
