"""Prints the tests that passed only when repeated, each with its first failure.

The argument is a report: JUnit XML from cargo-nextest, or JSON from Playwright.
"""

import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

LINES_PER_FAILURE = 30


def from_nextest(report: str) -> Iterator[tuple[str, str]]:
    for case in ElementTree.fromstring(report).iter("testcase"):
        failure = next((child for child in case if child.tag in ("flakyFailure", "flakyError")), None)
        if failure is not None:
            text = (failure.text or "").strip() or failure.findtext("system-err") or failure.get("type", "")
            yield f"{case.get('classname')} {case.get('name')}", text


def from_playwright(suite: dict[str, Any]) -> Iterator[tuple[str, str]]:
    for spec in suite.get("specs", []):
        for test in spec["tests"]:
            if test["status"] == "flaky":
                errors = [error["message"] for result in test["results"] for error in result["errors"]]
                yield f"{spec['file']} {spec['title']}", "\n".join(errors)
    for child in suite.get("suites", []):
        yield from from_playwright(child)


def main(report: Path) -> None:
    text = report.read_text()
    for name, failure in from_nextest(text) if report.suffix == ".xml" else from_playwright(json.loads(text)):
        print(f"FLAKY: {name}")
        for line in failure.splitlines()[:LINES_PER_FAILURE]:
            print(f"    {line}")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
