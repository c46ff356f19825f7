"""Prints Dask's empty tasks per second for TASKS tasks, and the median milliseconds of SINGLES tasks run one at a time."""

import logging
import statistics
import sys
import time
from pathlib import Path

from distributed import Client, LocalCluster


def echo(number: int) -> int:
    return number


def rate(client: Client, tasks: int) -> float:
    begun = time.monotonic()
    results = client.gather(client.map(echo, range(tasks), pure=False))
    seconds = time.monotonic() - begun
    if results != list(range(tasks)):
        sys.exit("the results are wrong")
    return tasks / seconds


def latency(client: Client, number: int) -> float:
    begun = time.monotonic()
    if client.submit(echo, number, pure=False).result() != number:
        sys.exit("a result is wrong")
    return 1000 * (time.monotonic() - begun)


def main() -> None:
    tasks, singles = map(int, sys.argv[1:])
    if Path("/proc/self/net/route").read_text().splitlines()[1:]:
        sys.exit("this round must run in its own network namespace")
    with (
        LocalCluster(host="127.0.0.1", dashboard_address=None, silence_logs=logging.ERROR) as cluster,
        Client(cluster) as client,
    ):
        rate(client, 500)  # Warms up.
        per_second = rate(client, tasks)
        print(per_second, statistics.median(latency(client, number) for number in range(singles)))


if __name__ == "__main__":
    main()
