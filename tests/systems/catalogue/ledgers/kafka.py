"""The ledger is a topic. The client is kcat."""

import re
import tempfile

from cluster import Failed, run

OLD, NEW = "4.1.1", "4.2.0"
COUNT = "brokers"
OPTIONS = {"mem": 768, "java_options": "-XX:+UseSerialGC -XX:TieredStopAtLevel=1", "config": {"num.partitions": 3}}
COPIES_VOLUMES = True
ERRORS = (Failed,)


def kcat(access, *arguments, **others):
    protocol = "SSL" if access.ca else "PLAINTEXT"
    settings = {"bootstrap.servers": ",".join(access.endpoints), "security.protocol": protocol}
    if access.ca:
        settings["ssl.ca.location"] = access.ca
    if access.password:
        settings["security.protocol"] = f"SASL_{protocol}"
        settings |= {"sasl.mechanism": "PLAIN", "sasl.username": access.user, "sasl.password": access.password}
    with tempfile.NamedTemporaryFile("w") as file:
        file.writelines(f"{name}={value}\n" for name, value in settings.items())
        file.flush()
        return run("kcat", "-F", file.name, *arguments, timeout=20, **others)


def write(access, numbers):
    # The keys spread the numbers over the partitions.
    lines = "".join(f"{number}:{number}\n" for number in numbers)
    kcat(access, "-P", "-t", "ledger", "-K:", "-Xacks=all", "-Xmessage.timeout.ms=8000", input=lines)


def read(access):
    return {int(line) for line in kcat(access, "-C", "-t", "ledger", "-o", "beginning", "-e", "-q").split()}


def is_refused(access):
    try:
        kcat(access, "-L", "-m", 3)
    except Failed as error:
        return bool(re.search("Invalid username or password|might require SASL authentication", str(error)))
    return False


def check_version(access, version):
    features = access.execute("sh kafka.sh tool kafka-features.sh describe")
    series = version.rpartition(".")[0]
    assert f"FinalizedVersionLevel: {series}-" in features, features
