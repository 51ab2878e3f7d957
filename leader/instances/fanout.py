"""Send one request to all Redis servers, for commands that run without an agent."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import TypeVar

from leader.clock import SECOND_NS
from leader.config.model import Config
from leader.instances.factory import make_instances
from leader.instances.instance import Instance
from leader.instances.problems import NoVote, Problem

PATIENCE_NS = 2 * SECOND_NS
Result = TypeVar("Result")


async def each(config: Config, ask: Callable[[Instance], Awaitable[Result]]) -> dict[str, Result | Problem]:
    """Run a request on all Redis servers concurrently; return each result or error by server name."""

    async def answer(instance: Instance) -> Result | Problem:
        try:
            return await ask(instance)
        except NoVote as error:
            return error.problem
        finally:
            await instance.close()

    instances = make_instances(config)
    answers = await asyncio.gather(*map(answer, instances))
    return dict(zip((instance.name for instance in instances), answers, strict=True))
