"""The description of a fault in parts, so that a reader can use some of them without parsing a sentence."""

from leader.base.immutable import immutable


@immutable
class FaultText:
    """What is wrong, why, and what to do. Without a `fault` it is false, and its sentence is empty."""

    fault: str = ""
    cause: str = ""
    note: str = ""
    """A remark on the current state."""
    advice: str = ""

    def __bool__(self) -> bool:
        return bool(self.fault)

    def __str__(self) -> str:
        """Join the parts with `+`, which keeps the marks of a `Sentence`."""
        cause = ": " + self.cause if self.cause else ""
        note = " (" + self.note + ")" if self.note else ""
        advice = "; " + self.advice if self.advice else ""
        return self.fault + cause + note + advice


NO_FAULT = FaultText()
