"""The ledger is a quorum queue. The client is pika."""

import json
import random
import ssl

import pika
from pika.adapters.utils.connection_workflow import AMQPConnectorException
from pika.exceptions import AMQPError

OLD, NEW = "4.1.3", "4.2.5"
COUNT = "nodes"
OPTIONS = {}
COPIES_VOLUMES = True
ERRORS = (AMQPError, AMQPConnectorException, OSError)
# Each reading returns the messages to the queue, which by default drops them after 20 deliveries.
ARGUMENTS = {"x-delivery-limit": -1}


def connect(access):
    host, port = random.choice(access.endpoints).split(":")
    user, password = (access.user, access.password) if access.password else ("guest", "guest")
    parameters = pika.ConnectionParameters(host, int(port), heartbeat=5, socket_timeout=3, stack_timeout=10)
    parameters.credentials = pika.PlainCredentials(user, password)
    if access.ca:
        parameters.ssl_options = pika.SSLOptions(ssl.create_default_context(cafile=access.ca), host)
    return pika.BlockingConnection(parameters)


def write(access, numbers):
    with connect(access) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("ledger", durable=True, arguments=ARGUMENTS)
        for number in numbers:
            channel.basic_publish("", "ledger", str(number), pika.BasicProperties(delivery_mode=2), mandatory=True)


def read(access):
    numbers = set()
    with connect(access) as connection:
        channel = connection.channel()
        while (body := channel.basic_get("ledger")[2]) is not None:
            numbers.add(int(body))
    return numbers


def is_refused(access):
    try:
        connect(access).close()
    except AMQPError as error:
        return "ACCESS_REFUSED" in repr(error)
    return False


def check_version(access, version):
    status = json.loads(access.execute("sh rabbitmq.sh rabbitmqctl cluster_status --formatter json"))
    assert [node["rabbitmq_version"] for node in status["versions"].values()] == [version] * len(access.instances), status
    assert all(flag["state"] == "enabled" for flag in status["feature_flags"]), status
