"""Programs that fork while they use the library."""

from textwrap import indent

from tests.unit.api.applications import GEVENT

CHILD_STAYS = """
if os.fork() == 0:
    time.sleep(0.01)  # lets inherited greenlets run
    say("child is running")
    wait_for_test()
    os._exit(0)
time.sleep(3600)
"""


def program(runtime: str, call: str, body: str) -> str:
    """Return a program that enters the block `call`, waits for the test, and then runs `body` in it."""
    if runtime != "asyncio":
        patch = GEVENT if runtime == "gevent" else ""
        return f"{patch}with client.{call} as block:\n    wait_for_test()\n{indent(body, '    ')}"
    return f"""
async def main():
    parent = os.getpid()
    try:
        async with async_client.{call} as block:
            await asyncio.to_thread(wait_for_test)
{indent(body, " " * 12)}
    finally:
        if os.getpid() != parent:
            os._exit(0)  # a forked child that returns to the event loop hangs

asyncio.run(main())
"""
