"""Utilities that know no feature: the clock, files, durations, logging, scheduling and events."""
