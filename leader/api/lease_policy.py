"""May work under a leadership go on? One judge for a command, a thread's block and a task's block.

Pure: time and the agent's answers go in, the next step comes out. Who drives it (`jobs/supervisor.py`,
`api/watch.py`, `api/async_watch.py`) carries the step out, in its own way to wait and to end the work, tells
what came of it, and asks for the next. The rules:

1. **A yes** says until when the lease is sure: the deadline. It moves on and never back. The agent is asked
   ten times in a lease.
2. **A yes with another term** is another leadership: the work must end.
3. **A hand-over waits** as long as the agent knows of the work, by a connection (`guard.py`), on which it
   says when the work must end. An agent that was restarted knows nothing: the work joins it again, at once,
   then ten times as often as it asks.
4. **A no** counts only if the agent does not know of the work, and cannot be joined then either: one that was
   restarted says no until it has resumed, and one that hands over waits.
5. **Silence** ends the work when only the grace is left before the deadline, after a last question.
6. **Time is up** for work that may take only so long, whoever leads.
7. **Work that must end** is told so, once. What can be killed is killed when its grace is over, and so long
   before the deadline that nothing of it is left by then.

| step | what the driver does                         | what it tells then                                 |
| ---- | -------------------------------------------- | -------------------------------------------------- |
| WAIT | wait until that moment, or for the guard     | `end` or `forgotten`, if the guard says so or ends |
| JOIN | join the agent's guards, until that moment   | `joined`, or `not_joined`                          |
| ASK  | ask whether this node leads, until then      | `hear`                                             |
| TELL | tell the work to end; `why` says the reason  | `told`, if it can be killed                        |
| KILL | end it now                                   |                                                    |
"""


class Step:
    """What to do next, in one word; what each means stands above."""

    WAIT = "wait"
    JOIN = "join"
    ASK = "ask"
    TELL = "tell"
    KILL = "kill"


JOIN_AFTER_NO = "join after a no"

HANDS_OVER = "this node hands its leadership over"
LEADS_NOT = "this node no longer leads"
UNSURE = "it is no longer certain that this node leads"
TOO_LONG = "it ran for longer than it may"

NEVER_NS = 2**63
NS_PER_MS = 1_000_000
LAST_WORD_NS = 50 * NS_PER_MS
"""The least that a question gets where nobody can be killed, so that a program that stood still may go on."""


class Judge:
    """What is known of one piece of work, from its start until it has to end."""

    ends_by_ns = NEVER_NS
    """When its time is up, whoever leads."""

    def __init__(
        self,
        now: int,
        lease_ns: int,
        term: int = 0,
        until_ns: int = NEVER_NS,
        grace_ns: int | None = None,
        margin_ns: int | None = None,
    ) -> None:
        """Work that begins now, under the leadership with that term, which is sure until then.

        `grace_ns`: how long it has to end; a third of the lease without it. `margin_ns`: how long before the
        deadline it is killed; None if it can only be told.
        """
        self.term = term
        self.until_ns = until_ns
        self.why: str | None = None
        """Why the work must end; empty if it has ended by itself, None while it may go on."""
        self._grace_ns = lease_ns // 3 if grace_ns is None else grace_ns
        self._margin_ns = self._grace_ns if margin_ns is None else margin_ns
        self._last_word_ns = LAST_WORD_NS if margin_ns is None else NS_PER_MS
        self._pause_ns = lease_ns // 10
        self._asked_ns, self._ask_at_ns = now, now + self._pause_ns
        self._step = Step.WAIT
        self._is_known = True
        self._kill_at_ns: int | None = None

    @property
    def deadline_ns(self) -> int:
        """When nothing of the work may live any more, as far as is known now."""
        return min(self.until_ns, self.ends_by_ns + self._grace_ns)

    def next(self, now: int) -> tuple[str, int]:
        """The step to take, and until when it may take."""
        if self._kill_at_ns is not None:
            return (Step.WAIT if now < self._kill_at_ns else Step.KILL), self._kill_at_ns
        if now >= self.ends_by_ns:
            self.end(TOO_LONG)
        if self.why is not None:
            return Step.TELL, now
        if self._step == Step.WAIT:
            moment = min(self._ask_at_ns, self.deadline_ns - self._grace_ns)
            if now < moment:
                return Step.WAIT, moment
            self._step = Step.ASK if self._is_known else Step.JOIN
            self._asked_ns, self._ask_at_ns = now, now + self._pause_ns
        left_ns = self.deadline_ns - self._margin_ns - now
        patience_ns = min(self._pause_ns, max(left_ns, self._last_word_ns))
        if self._step == Step.JOIN:  # the question needs its part
            return Step.JOIN, now + patience_ns // 2
        return (Step.ASK if self._step == Step.ASK else Step.JOIN), now + patience_ns

    def hear(self, now: int, term: int | None, until_ns: int = 0) -> None:
        """The answer: the term that this node leads with, 0 if it does not lead, None if nobody says."""
        self._step = Step.WAIT
        if term == 0 and not self._is_known:
            self._step = JOIN_AFTER_NO
            return
        if term == self.term:
            self.until_ns = max(self.until_ns, until_ns)
        elif term:
            self.end(f"this node leads with term {term} now")
        grace_ns = self.deadline_ns - self._grace_ns
        if now >= grace_ns and (self._asked_ns >= grace_ns or now >= self.deadline_ns - self._margin_ns):
            self.end(UNSURE)

    def joined(self) -> None:
        """The agent knows of the work again."""
        self._is_known = True
        self._step = Step.ASK if self._step == Step.JOIN else Step.WAIT

    def not_joined(self, now: int) -> None:
        """It does not: that is tried again soon, but a no counts now."""
        if self._step == JOIN_AFTER_NO:
            self.end(LEADS_NOT)
        self._step = Step.ASK
        self._ask_at_ns = now + self._pause_ns // 10

    def forgotten(self, now: int) -> None:
        """The connection to the agent is gone, and with it what it knows of the work."""
        self._is_known = False
        self._ask_at_ns = now

    def end(self, why: str) -> None:
        """The work must end, or has ended by itself; only the first reason counts."""
        if self.why is None:
            self.why = why

    def told(self, now: int) -> None:
        """The work was told to end, and is killed when it does not."""
        self._kill_at_ns = min(now + self._grace_ns, self.deadline_ns - self._margin_ns)
