"""The chunks in which a guard sends a job's output to the agent's log.

A guard adds `"sends_output": true` to its claim. If the response has the header `Leader-Log-Output`, it posts
chunks to `/v1/jobs/JOB/output`, with the run's usual fields and these:

    attempt    the number of the attempt, from 1
    position   the offset of the data in that attempt's output; omitted bytes count too
    data       at most `MAX_CHUNK_BYTES`, in base64; it may be empty
    end        an `OutputEnd`, in the last chunk of an attempt
    unlogged   an `UnloggedOutput`, if a stream is kept out of the log

An attempt's chunks are sent in order, and repeating one is harmless. Status 200 means that the chunk is
stored, and a status from 500 that it must be repeated. Any other status ends the upload.

This module is on the fast path, so it imports nothing.
"""

LOG_HEAD_BYTES, LOG_TAIL_BYTES = 32 * 1024, 96 * 1024
"""How much of the beginning and of the end of each attempt's output is kept."""
MAX_CHUNK_BYTES = 8192
UPLOAD_TIMEOUT_S = 10
"""After an attempt has ended, its upload is given up if a chunk is not stored within this time."""
MAX_UPLOAD_PAUSE_S = 8
"""The longest pause between two such chunks, which relieves a busy agent."""


class OutputEnd:
    """What ends with a chunk."""

    ATTEMPT = "attempt"
    """Another attempt follows."""
    RUN = "run"


class UnloggedOutput:
    """The reasons why a guard does not log a stream."""

    REDIRECTED = "redirected"
    """It goes to a file, or it is standard output and does not go where standard error goes."""
    TERMINAL = "terminal"
