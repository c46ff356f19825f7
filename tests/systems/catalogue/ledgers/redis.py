"""The ledger is a set. The client is redis-py, which asks the Sentinels for the primary."""

from redis import AuthenticationError, Redis, RedisError, Sentinel

OLD, NEW = "7.4.7", "8.8.0"
COUNT = "nodes"
OPTIONS = {}
COPIES_VOLUMES = False
ERRORS = (RedisError,)


def arguments(access):
    tls = {"ssl": True, "ssl_ca_certs": access.ca, "ssl_check_hostname": True} if access.ca else {}
    return {"password": access.password, "socket_timeout": 5, **tls}


def places(access, port):
    return [instance["addresses"][port].split(":") for instance in access.instances]


def primary(access):
    sentinels = Sentinel(places(access, "sentinel"), sentinel_kwargs=arguments(access))
    return Redis(*sentinels.discover_master(access.stack), single_connection_client=True, **arguments(access))


def write(access, numbers):
    replicas = min(1, len(access.instances) - 1)
    with primary(access) as client:
        client.sadd("ledger", *numbers)
        if client.wait(replicas, 3000) < replicas:
            raise RedisError("no replica has the write")


def read(access):
    with primary(access) as client:
        return set(map(int, client.smembers("ledger")))


def is_refused(access):
    for place in places(access, "client") + places(access, "sentinel"):
        try:
            Redis(*place, **arguments(access)).ping()
        except AuthenticationError:
            continue
        return False
    return True


def check_version(access, version):
    for place in places(access, "client"):
        assert Redis(*place, **arguments(access)).info()["redis_version"] == version
