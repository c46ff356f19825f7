"""Tells the stories of the package `commands`. tests/systems/commands describes the variables that choose them."""

import os
import random
import sys
import time

from cluster import step
from commands import generate, runner

SHRINK_SECONDS = 300


def seeds():
    yield from (int(seed) for seed in os.environ["COMMANDS_SEEDS"].split())
    deadline = time.monotonic() + 60 * float(os.environ.get("COMMANDS_MINUTES", 0))
    fresh = random.randrange(10**9)
    while time.monotonic() < deadline:
        yield fresh
        fresh += 1


keep_going = bool(os.environ.get("COMMANDS_KEEP_GOING"))
failed = []
for seed in seeds():
    report = runner.tell(generate.story(seed), keep_going)
    step(f"seed {seed}: {len(report.steps)} steps, {'FAILED' if report.faults else 'passed'}")
    if report.faults or os.environ.get("COMMANDS_VERBOSE"):
        print(report, flush=True)
    if report.faults:
        failed.append(seed)
        if not keep_going:
            step(f"the shortest story found:\n{runner.shrink(report, SHRINK_SECONDS)}")
            break
if failed:
    sys.exit(f"to repeat the failures, run: tests/systems/commands {' '.join(map(str, failed))}")
