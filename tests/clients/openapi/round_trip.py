"""Gets each sample of the program json-kinds with a generated client, and puts it back. The package is `client`.

python round_trip.py openapi-python-client|openapi-generator URL ROUNDS KIND...
"""

import importlib
import re
import sys

generator, url, rounds, *kinds = sys.argv[1:]


def snake_case(kind):
    return re.sub(r"\B([A-Z])", r"_\1", kind).lower()


def with_openapi_python_client(kind):
    from client import AuthenticatedClient

    connection = AuthenticatedClient(url, token="", prefix="", auth_header_name="unused")
    get = importlib.import_module(f"client.api.kinds.kinds_get_{snake_case(kind)}")
    put = importlib.import_module(f"client.api.kinds.kinds_put_{snake_case(kind)}")
    for _ in range(int(rounds)):
        response = put.sync_detailed(client=connection, body=get.sync_detailed(client=connection).parsed)
        assert response.status_code == 200, response.content


def with_openapi_generator(kind):
    from client import ApiClient, Configuration, KindsApi, models

    api = KindsApi(ApiClient(Configuration(host=url)))
    # An `Option` has one class as a reply, and another as a body.
    body_class = getattr(models, f"KindsPut{kind}Request", None)
    for _ in range(int(rounds)):
        sample = getattr(api, f"kinds_get_{snake_case(kind)}")()
        if body_class and sample is not None:
            sample = body_class(actual_instance=sample.actual_instance)
        getattr(api, f"kinds_put_{snake_case(kind)}")(sample)


round_trip = {"openapi-python-client": with_openapi_python_client, "openapi-generator": with_openapi_generator}[generator]
for kind in kinds:
    try:
        round_trip(kind)
    except Exception as error:  # The program reports the kind, and this says why.
        print(f"{kind}: {error!r:.300}")
