"""A guard of 0.8 or older that was waiting during the upgrade imports these names from here."""

from leader.guards.output_relay import JobOutputRelay, message_streams

__all__ = ["JobOutputRelay", "message_streams"]
