"""The scaffolds and the documented examples of the last release build after `mesos new libraries`.

Run it with `tests/run old_projects`, which builds both programs first.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import last_release
from last_release import ROOT, VERSION

TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
NEW_PROGRAM = Path(os.environ.get("CONFORMANCE_PROGRAM", TARGET / "debug/mesos")).resolve()
OLD_PROGRAM = ROOT / "target" / VERSION / "mesos"
LIBRARIES = "third_party/mesos"

SCAFFOLDS = ["actors", "actors --keyed", "framework", "framework --queue", "module"]
# The manual shows the code of these programs without naming them.
QUOTED_PROGRAMS = ["executors/examples/words.rs", "tests/bank/src/guides.rs"]
# The Rust blocks of these pages are doc tests.
PAGES_WITH_DOC_TESTS = [
    "docs/actor-guide.md",
    "docs/driver.md",
    "docs/framework-state.md",
    "docs/writing-a-framework.md",
    "libprocess/docs/upgrades.md",
]

Table = dict[str, Any]


@dataclass
class Check:
    name: str
    """What an upgrade step calls it."""
    project: Path
    cargo_arguments: list[str]


def run(directory: Path, *command: str | Path) -> None:
    subprocess.run(command, cwd=directory, stdin=subprocess.DEVNULL, check=True)


def prepare_scaffold(directory: Path, kind: str) -> Check:
    name = "old-" + kind.replace(" --", "-")
    run(directory, OLD_PROGRAM, "new", *kind.split(), name)
    run(directory / name, NEW_PROGRAM, "new", "libraries")
    return Check(f"mesos new {kind}", directory / name, ["test"])


def documented_programs(files: dict[str, bytes]) -> Iterator[str]:
    """The main file of each example that the manual links to, or runs."""
    manual = "\n".join(last_release.pages().values())
    for path in files:
        if match := re.fullmatch(r"(?!tests/)(.*/examples/(\w+))(\.rs|/main\.rs)", path):
            if re.search(rf"\b{match[1]}\b|--example {match[2]}\b", manual):
                yield path
    yield from QUOTED_PROGRAMS


def inline_table(table: Table) -> str:
    """Strings, booleans and their arrays are the same in JSON and TOML."""
    return "{ " + ", ".join(f"{key} = {json.dumps(value)}" for key, value in table.items()) + " }"


def dependencies(files: dict[str, bytes], code: str) -> Iterator[str]:
    """The crates that the code names, with each feature that the release's workspace has turned on."""
    manifests = {path: tomllib.loads(text.decode()) for path, text in files.items() if path.endswith("Cargo.toml")}
    workspace = manifests["Cargo.toml"]["workspace"]
    members = [manifests[f"{member}/Cargo.toml"] for member in workspace["members"]]
    tables = [member.get(kind, {}) for member in members for kind in ("dependencies", "dev-dependencies")]
    for name, declared in workspace["dependencies"].items():
        is_named = re.search(rf"(?<![\w:]){name.replace('-', '_')}::", code)
        # Derive macros name serde, and `http` is a module of libprocess.
        if name == "http" or not (is_named or name == "serde"):
            continue
        source: Table = {"version": declared} if isinstance(declared, str) else dict(declared)
        if "path" in source:
            source = {"path": f"{LIBRARIES}/{source['path']}"}
        elif added := [feature for table in tables for feature in table.get(name, {}).get("features", [])]:
            source["features"] = sorted({*source.get("features", []), *added})
        yield f"{name} = {inline_table(source)}"


def prepare_examples(directory: Path) -> Iterator[Check]:
    """One crate has them all, so that the libraries compile once."""
    files = last_release.files()
    project = directory / "old-examples"
    targets = []
    code = ""
    for program in documented_programs(files):
        beside = program.rpartition("/")[0] + "/"
        is_directory = program.endswith("/main.rs")
        for path, content in files.items():
            is_own = path == program or path.startswith(beside if is_directory else f"{beside}common/")
            if is_own and "/tests" not in path.removeprefix("tests/"):
                (project / path).parent.mkdir(parents=True, exist_ok=True)
                (project / path).write_bytes(content)
                code += content.decode() if path.endswith(".rs") else ""
        name = re.sub(r"\W", "-", program.removesuffix(".rs"))
        targets.append(f'[[example]]\nname = "{name}"\npath = "{program}"\n')
        yield Check(program, project, ["build", "--example", name])

    (project / "src").mkdir()
    library = ""
    for page in PAGES_WITH_DOC_TESTS:
        module = re.sub(r"\W", "_", page)
        (project / f"src/{module}.md").write_bytes(files[page])
        library += f'#[doc = include_str!("{module}.md")]\npub mod {module} {{}}\n'
        code += "".join(re.findall(r"```rust.*?```", files[page].decode(), re.DOTALL))
        yield Check(page, project, ["test", "--doc", module])
    (project / "src/lib.rs").write_text(library)

    package = '[package]\nname = "old-examples"\nedition = "2024"\n'
    needed = "[dependencies]\n" + "".join(f"{line}\n" for line in dependencies(files, code))
    workspace = f'[workspace]\nexclude = ["{LIBRARIES}"]\n'
    (project / "Cargo.toml").write_text("\n".join([package, needed, *targets, workspace]))
    shutil.copy(ROOT / "Cargo.lock", project)
    run(project, NEW_PROGRAM, "new", "libraries")


def prepare(directory: Path) -> list[Check]:
    checks = [*(prepare_scaffold(directory, kind) for kind in SCAFFOLDS), *prepare_examples(directory)]
    return [check for check in checks if not last_release.is_listed(check.name)]


def passes(check: Check) -> bool:
    print(f"{check.name}: cargo {' '.join(check.cargo_arguments)}", flush=True)
    return subprocess.run(["cargo", *check.cargo_arguments, "--quiet"], cwd=check.project).returncode == 0


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--prepare-only", type=Path, metavar="DIRECTORY", help="write the projects there, and build nothing")
    directory = parser.parse_args().prepare_only
    if directory:
        directory.mkdir(parents=True)
        for check in prepare(directory):
            print(f"{check.name}: in {check.project}, run cargo {' '.join(check.cargo_arguments)}")
        return
    with tempfile.TemporaryDirectory() as scratch:
        # The projects share the outside crates that they compile.
        os.environ |= {"CARGO_TARGET_DIR": f"{scratch}/target", "CARGO_PROFILE_DEV_DEBUG": "false", "CARGO_INCREMENTAL": "0"}
        failed = [f"`{check.name}`" for check in prepare(Path(scratch)) if not passes(check)]
    if failed:
        sys.exit("\n".join([last_release.advice("programs"), *failed]))


if __name__ == "__main__":
    main()
