"""Generated clients round-trip every kind of serde value. The server is `json-kinds`, from tests/bank/src/kinds.rs.

Each client decodes a sample into its generated types, and sends that value back. The server compares it with the sample.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path

from cluster import PROGRAM, ROOT, run, step
from jsonschema import Draft202012Validator
from openapi_spec_validator import validate

CLIENTS = ROOT / "tests/clients/openapi"
TOOLS = Path(os.environ["OPENAPI_TOOLS"])
# As in kinds.rs.
ROUNDS = 8


class Server:
    def __init__(self):
        self.process = subprocess.Popen([PROGRAM.parent / "json-kinds"], stdout=subprocess.PIPE, text=True)
        self.url = f"http://{self.process.stdout.readline().strip()}/call"
        with urllib.request.urlopen(f"{self.url}/openapi.json") as response:
            self.document = json.load(response)
        self.kinds = [path.removeprefix("/kinds/Get") for path in self.document["paths"] if path.startswith("/kinds/Get")]
        # For each client program.
        self.arguments = [self.url, ROUNDS, *self.kinds]

    def call(self, message, body=None):
        with urllib.request.urlopen(f"{self.url}/kinds/{message}", json.dumps(body).encode()) as response:
            return json.load(response)

    def samples(self, kind):
        for _ in range(ROUNDS):
            sample = self.call(f"Get{kind}")
            assert self.call(f"Put{kind}", sample), (kind, sample)
            yield sample


def check_document(server):
    validate(server.document)
    for kind in server.kinds:
        reply = server.document["paths"][f"/kinds/Get{kind}"]["post"]["responses"]["200"]
        body = server.document["paths"][f"/kinds/Put{kind}"]["post"]["requestBody"]
        for sample in server.samples(kind):
            for part in reply, body:
                schema = part["content"]["application/json"]["schema"] | {"components": server.document["components"]}
                Draft202012Validator(schema).validate(sample)
    assert server.call("Report") == {}


def openapi_python_client(server, home):
    generate = "openapi-python-client generate --path openapi.json --meta none --output-path client --fail-on-warning"
    run(*generate.split(), cwd=home)
    return run_python("openapi-python-client", server, home)


def run_python(generator, server, home):
    shutil.copy(CLIENTS / "round_trip.py", home)
    return run(sys.executable, "round_trip.py", generator, *server.arguments, cwd=home)


def oapi_codegen(server, home):
    (home / "client").mkdir()
    run(*"oapi-codegen -generate types,client -package client -o client/client.go openapi.json".split(), cwd=home)
    return run_go("oapi-codegen", server, home)


def run_go(generator, server, home):
    shutil.copytree(CLIENTS / generator, home, dirs_exist_ok=True)
    run("go", "vet", "-mod=mod", ".", cwd=home)
    return run("go", "run", "-mod=mod", ".", *server.arguments, cwd=home)


def openapi_typescript(server, home):
    (home / "node_modules").symlink_to(TOOLS / "openapi-typescript/node_modules")
    (home / "package.json").write_text('{"type": "module"}')
    run("openapi-typescript", "openapi.json", "--output", "client.d.ts", cwd=home)
    lines = ['import type { paths } from "./client.js";']
    for kind in server.kinds:
        reply = f'paths["/kinds/Get{kind}"]["post"]["responses"][200]["content"]["application/json"]'
        body = f'paths["/kinds/Put{kind}"]["post"]["requestBody"]["content"]["application/json"]'
        samples = json.dumps(list(server.samples(kind)))
        lines += [f"export const replies{kind}: {reply}[] = {samples};", f"export const bodies{kind}: {body}[] = {samples};"]
    assert server.call("Report") == {}
    (home / "samples.ts").write_text("\n".join(lines))
    shutil.copy(CLIENTS / "round_trip.ts", home)
    run(*"tsc --strict --target es2022 --module nodenext samples.ts round_trip.ts".split(), cwd=home)
    return run("node", "round_trip.js", *server.arguments, cwd=home)


def run_openapi_generator(language, output, options, home):
    [jar] = (TOOLS / "openapi-generator/lib").glob("openapi-generator-cli-*.jar")
    generate = f"generate -i openapi.json -g {language} -o {output} --additional-properties packageName=client,{options}"
    only_code = "apiTests=false,modelTests=false,apiDocs=false,modelDocs=false"
    run("java", "-XX:TieredStopAtLevel=1", "-jar", jar, *generate.split(), "--global-property", only_code, cwd=home)


def openapi_generator_go(server, home):
    run_openapi_generator("go", "client", "withGoMod=false,enumClassPrefix=true", home)
    return run_go("openapi-generator", server, home)


def openapi_generator_python(server, home):
    run_openapi_generator("python", ".", "generateSourceCodeOnly=true", home)
    return run_python("openapi-generator", server, home)


# For each client, exactly the kinds that it cannot hold. docs/json-calls.md lists them.
LIMITS = {
    openapi_python_client: set(),
    oapi_codegen: set(),
    # A JavaScript number has 53 bits.
    openapi_typescript: {"Longest", "LongestUnsigned", "LongestPair"},
    # It has no unsigned integers. As a whole body, it sends text without quotes, and refuses to send null.
    openapi_generator_go: {"LongestUnsigned", "Colour"}
    | {"MaybeColour", "MaybeLine", "MaybeList", "MaybeNumber", "MaybeShape", "MaybeTwice"},
    # It cannot tell two variants apart whose data may be null.
    openapi_generator_python: {"Fields", "Found", "List", "MaybeShape", "Shape"},
}


def check_client(client, server):
    with tempfile.TemporaryDirectory() as directory:
        home = Path(directory)
        (home / "openapi.json").write_text(json.dumps(server.document))
        output = client(server, home)
    faults = server.call("Report")
    assert faults.keys() == LIMITS[client], f"{json.dumps(faults, indent=2)}\n{output}"
    # A client must fail with an error where it meets its limit, and never send another value.
    assert all(fault.startswith("only ") for fault in faults.values()), faults


if __name__ == "__main__":
    os.environ["no_proxy"] = f"127.0.0.1,{os.environ.get('no_proxy', '')}"
    server = Server()
    try:
        step("the document")
        check_document(server)
        for client in LIMITS:
            step(client.__name__.replace("_", " "))
            check_client(client, server)
    finally:
        server.process.kill()
