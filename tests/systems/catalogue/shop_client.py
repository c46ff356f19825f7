"""Makes the checkouts of tests/systems/catalogue/shop.py with the generated package `shop_api`, and repeats whatever fails.

    python shop_client.py TOKEN URL...

It makes as many as the file `wanted` says, and appends each to `checkouts`. After a kill it goes on with the missing ones.
"""

import json
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
from shop_api import AuthenticatedClient
from shop_api.api.cart import cart_add, cart_checkout
from shop_api.models import CartAddBody

THREADS = 24

token, *urls = sys.argv[1:]
clients = [AuthenticatedClient(url, token, timeout=httpx.Timeout(8), verify_ssl=False) for url in urls]
log = Path("checkouts")


def call(operation, *arguments, **others):
    while True:
        try:
            response = operation.sync_detailed(*arguments, client=random.choice(clients), timeout=5, **others)
        # The load balancer's own errors are not JSON.
        except (httpx.HTTPError, ValueError):
            pass
        else:
            if response.status_code == 200:
                return response.parsed
            assert response.status_code in (404, 429) or response.status_code >= 500, response
        time.sleep(0.3)


def check_out(number):
    while number >= int(Path("wanted").read_text()):
        time.sleep(0.5)
    choices = random.Random(number)
    items = [[f"article-{choices.randrange(20)}", choices.randint(1, 3)] for _ in range(choices.choice([1, 1, 2]))]
    for line, (article, count) in enumerate(items):
        assert call(cart_add, str(number), body=CartAddBody(article=article, count=count), idempotency_key=f"line {line}")
    order = call(cart_checkout, str(number), idempotency_key="checkout")
    with log.open("a") as file:
        file.write(json.dumps({"number": number, "order": order, "items": items}) + "\n")


done = {json.loads(line)["number"] for line in log.read_text().splitlines()}
with ThreadPoolExecutor(THREADS) as pool:
    list(pool.map(check_out, [number for number in range(int(Path("total").read_text())) if number not in done]))
