"""The ledger is kept twice, in a quorum queue and in a stream. The client is pika."""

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
        channel.queue_declare("stream", durable=True, arguments={"x-queue-type": "stream"})
        for number in numbers:
            for queue in ("stream", "ledger"):
                channel.basic_publish("", queue, str(number), pika.BasicProperties(delivery_mode=2), mandatory=True)


def read(access):
    queued, streamed = set(), set()
    with connect(access) as connection:
        channel = connection.channel()
        while (body := channel.basic_get("ledger")[2]) is not None:
            queued.add(int(body))
        channel.basic_qos(prefetch_count=65535)
        for _, _, body in channel.consume("stream", arguments={"x-stream-offset": "first"}, inactivity_timeout=10):
            if body is None:
                raise TimeoutError("this node's replica of the stream is behind")
            streamed.add(int(body))
            if int(body) >= max(queued, default=0):
                break
    return queued & streamed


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
