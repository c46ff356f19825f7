"""Chooses the steps and tests that changed files can affect, for `tests/run --changed`.

Reads paths from standard input, each ended by a NUL byte. Prints one step per line, then a tab and its filter if it has one.
A file that no rule knows selects everything.
"""

import re
import sys
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]

# Frameworks on which only the program depends, and the words by which a test starts or uses each.
FRAMEWORKS = {
    "aurora": "aurora",
    "batch": r"batch|\bmpi",
    "chronos": "chronos",
    "discovery": r"discovery|\bdns\b|\blb\b",
    "events": "events",
    "kubernetes": "kubernetes",
    "marathon": "marathon",
    "myriad": "myriad",
    "services": "services",
    "singularity": "singularity",
}

# The test executables that cover all frameworks: their package, and the directory of their modules.
SUITES = {"mesos-conformance": "tests/processes/tests", "mesos-cluster-tests": "tests/simulated/tests"}

# Tests that read the sources or the manual, or go through all frameworks without naming them.
GENERAL_TESTS = (
    "package(mesos-cli) | package(mesos-conformance)"
    " & test(/^(architecture|commands|configuration|flags|manual|new_framework|start)::/)"
)

RUST_CHECKS = {"format", "lints"}


@dataclass
class Selection:
    everything: bool = False
    steps: set[str] = field(default_factory=set)
    """Steps that run whole."""
    rust_tests: set[str] = field(default_factory=set)
    """Filters of cargo-nextest."""
    browser_tests: set[str] = field(default_factory=set)
    """File names."""

    def lines(self) -> list[str]:
        if self.everything:
            return ["all"]
        lines = sorted(self.steps)
        if self.rust_tests:
            lines.append("tests\t" + " | ".join(sorted(self.rust_tests)))
        if self.browser_tests and "browser" not in self.steps:
            lines.append("browser\t" + "|".join(sorted(self.browser_tests)))
        return lines


def mentions(file: Path, words: str) -> bool:
    # Declaring a module does not use it.
    text = re.sub(r"\bmod \w+;", "", file.read_text())
    return re.search(words, text, re.IGNORECASE) is not None


def affected_modules(directory: Path, files: Iterable[Path]) -> set[str]:
    """The modules of these files, and those that import from them. Each stands for its submodules too."""
    imports = {
        file: " ".join(re.findall(r"use (?:crate|super)::[^;]*|(?:crate|super)::[\w:]+", file.read_text()))
        for file in directory.rglob("*.rs")
    }
    found = set(files)
    pending = list(found)
    while pending:
        name = pending.pop().stem
        for file, text in imports.items():
            if file not in found and re.search(rf"\b{name}\b", text):
                found.add(file)
                pending.append(file)
    return {"::".join(file.relative_to(directory).with_suffix("").parts) for file in found}


def select_modules(selection: Selection, package: str, files: Iterable[Path]) -> None:
    modules = affected_modules(ROOT / SUITES[package], files)
    if "main" in modules:
        selection.rust_tests.add(f"package({package})")
    elif modules:
        selection.rust_tests.add(f"package({package}) & test(/^({'|'.join(sorted(modules))})::/)")


def select_mentions(selection: Selection, words: str) -> None:
    selection.rust_tests.add(GENERAL_TESTS)
    for package, directory in SUITES.items():
        select_modules(selection, package, (file for file in (ROOT / directory).rglob("*.rs") if mentions(file, words)))


def select_framework(selection: Selection, name: str) -> None:
    words = FRAMEWORKS[name]
    selection.steps |= RUST_CHECKS | {"doctests", "ports", "python", "routes", "ui"}
    selection.rust_tests.add(f"package(mesos-{name})")
    select_mentions(selection, words)
    for file in (ROOT / "tests/ui").glob("*.js"):
        if mentions(file, words):
            select_browser_file(selection, file.name)
    catalogue = (ROOT / "tests/systems/catalogue" / f"{test}.py" for test in ["cluster", "frameworks", "redis", "zookeeper"])
    if any(mentions(file, words) for file in catalogue):
        selection.steps.add("catalogue")


def select_browser_file(selection: Selection, name: str) -> None:
    selection.steps.add("ui")
    if name.endswith(".spec.js") and (ROOT / "tests/ui" / name).exists():
        selection.browser_tests.add(name)
    else:
        selection.steps.add("browser")


def select_path(selection: Selection, path: str) -> None:
    match path.split("/"):
        case ["frameworks", name, *_] if name in FRAMEWORKS:
            select_framework(selection, name)
        case ["sdk", "java", *_]:
            selection.steps |= RUST_CHECKS | {"java"}
            selection.rust_tests.add(GENERAL_TESTS)
        case ["docs" | "tests", "alerts.yaml"]:
            selection.steps.add("alerts")
        case ["docs", name] if name.endswith(".py"):
            selection.steps |= {"book", "python"}
        case ["CHANGELOG.md"]:
            # Its upgrade steps exempt commands and routes from their checks.
            selection.steps |= {"book", "routes"}
            select_mentions(selection, re.escape(path))
        case ["docs", *_] | ["README.md"]:
            selection.steps |= {"book", "doctests"}
            select_mentions(selection, re.escape(Path(path).name))
        case ["tests", "ui", *_, name]:
            select_browser_file(selection, name)
        case ["tests", "systems", "catalogue", *_] | ["tests", "java", *_]:
            selection.steps |= {"python", "catalogue", "java", "ports"}
        case ["tests", "processes" | "simulated" as suite, "tests", module, *_]:
            selection.steps |= RUST_CHECKS
            package = "mesos-conformance" if suite == "processes" else "mesos-cluster-tests"
            # A parent module may use the helpers of its submodules.
            parent = (ROOT / SUITES[package] / module).with_suffix(".rs")
            select_modules(selection, package, [parent])
        case _:
            selection.everything = True


def select(paths: Iterable[str]) -> Selection:
    selection = Selection()
    for path in paths:
        select_path(selection, path)
    return selection


if __name__ == "__main__":
    for line in select(path for path in sys.stdin.read().split("\0") if path).lines():
        print(line)
