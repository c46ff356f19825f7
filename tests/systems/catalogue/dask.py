"""The package dask computes through the loss of a worker, follows the load, and keeps results when workers leave."""

from cluster import step, wait_for
from distributed import Client, Event, __version__
from mirror import use_mirror
from ports.check import check_packages
from separate_hosts import SeparateHosts


def workers():
    return cluster.instances("dask.worker")


def wait_for_workers(client, count):
    """The scheduler and the framework agree on the workers."""

    def agree():
        addresses = [f"tcp://{worker['address']}" for worker in workers() if worker["state"] == "ready"]
        return len(workers()) == count and len(addresses) == count and sorted(client.nthreads()) == sorted(addresses)

    wait_for(f"{count} workers", agree)


def connect():
    return Client(cluster.endpoints("dask.scheduler")[0], timeout=120)


def setting(name):
    import dask

    return dask.config.get(name)


with SeparateHosts(before_start=use_mirror) as cluster:
    cluster.install("dask", "--yes", workers=3, version=__version__)
    check_packages(cluster, "dask")
    with connect() as client:
        wait_for_workers(client, 3)
        squares = client.map(lambda number: number * number, range(100))
        expected = [number * number for number in range(100)]
        assert client.gather(squares) == expected

        scheduler_agent = cluster.instance("dask.scheduler-0")["agent"]
        lost = next(worker for worker in workers() if worker["agent"] != scheduler_agent)
        agent = cluster.kill_agent_of(lost["name"])
        assert client.submit(sum, squares).result() == sum(expected)
        cluster.restart_agent(agent, lost["name"])
        wait_for_workers(client, 3)

    cluster.update("dask", workers=1, max_workers=3, config={"distributed.scheduler.allowed-failures": 7})
    with connect() as client:
        assert client.run_on_scheduler(setting, "distributed.scheduler.allowed-failures") == 7
        step("idle workers leave")
        wait_for_workers(client, 1)
        assert list(client.run(setting, "distributed.scheduler.allowed-failures").values()) == [7]

        step("a backlog adds workers")
        backlog = client.map(lambda number: Event("go").wait() and number, range(100))
        wait_for_workers(client, 3)
        # Scattered data cannot be computed again.
        scattered = [client.scatter(f"on {address}", workers=[address]) for address in sorted(client.nthreads())]
        expected = client.gather(scattered)
        Event("go").set()
        assert client.gather(backlog) == list(range(100))

        step("the workers leave again, and hand over their data")
        wait_for_workers(client, 1)
        assert client.gather(scattered) == expected
