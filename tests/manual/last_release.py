"""The manual of the last release, from git, and the changelog's upgrade steps since then."""

import io
import os
import re
import subprocess
import sys
import tarfile
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
VERSION, COMMIT = (ROOT / "tests/last-release").read_text().split()

# The last one has the templates of `mesos new`.
MANUAL = ["README.md", "docs", "libprocess/docs", "cli/src/commands/new"]
# These pages are about other releases, or about working on Mesos itself.
OTHER_PAGES = {"docs/upgrading.md", "docs/contributing.md", "docs/architecture.md"}

CODE_BLOCK = re.compile(r"^ *```([\w,]*)\n(.*?)^ *```", re.MULTILINE | re.DOTALL)


def has_commit() -> bool:
    command = ["git", "-C", str(ROOT), "cat-file", "-e", f"{COMMIT}^{{commit}}"]
    return subprocess.run(command, stderr=subprocess.DEVNULL).returncode == 0


def report_skip(test: str) -> None:
    """A source archive and a shallow clone lack the release."""
    line = f"SKIPPED: {test}: needs the commit {COMMIT}; in a shallow clone, run git fetch --unshallow"
    print(line, file=sys.stderr)
    with open(os.environ.get("MESOS_SKIP_LOG", os.devnull), "a") as log:
        print(line, file=log)


def files(*paths: str) -> dict[str, bytes]:
    """The release's files below these paths."""
    command = ["git", "-C", str(ROOT), "archive", COMMIT, "--", *paths]
    archive = subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout
    found = {}
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        for member in tar:
            if member.isfile() and (file := tar.extractfile(member)):
                found[member.name] = file.read()
    return found


def pages() -> dict[str, str]:
    found = {}
    for path, content in files(*MANUAL).items():
        if path.endswith(".md.in"):
            found[path] = re.sub(r"\{(name|stack)\}", "sample", content.decode())
        elif path.endswith(".md") and path not in OTHER_PAGES:
            found[path] = content.decode()
    return found


def code_spans(text: str) -> list[str]:
    """A span may go on in the next line."""
    return [" ".join(span.split()) for span in re.findall(r"`([^`]+)`", CODE_BLOCK.sub("", text))]


@dataclass
class UpgradeStep:
    """What the code spans in the bold start of a step name."""

    names: list[str]
    commands: list[str]
    """If there are any, the flags and variables among the names are withdrawn only from these commands."""


def parse_steps(changelog: str) -> list[UpgradeStep]:
    unreleased, heading, _ = changelog.partition(f"\n## {VERSION}\n")
    if not heading:
        sys.exit(f"CHANGELOG.md has no heading '## {VERSION}', although tests/last-release names that release")
    steps = []
    for section in re.findall(r"^### Upgrade steps\n(.*?)(?=^###? |\Z)", unreleased, re.MULTILINE | re.DOTALL):
        for start in re.findall(r"^- \*\*((?:`[^`]*`|[^`])*?)\*\*", section, re.MULTILINE):
            step = UpgradeStep([], [])
            for span in code_spans(start):
                step.names.append(span)
                if span.startswith("mesos "):
                    command, *flags = re.split(r" (?=-)", span)
                    step.commands.append(command)
                    step.names += [re.split("[= ]", flag)[0] for flag in flags]
            steps.append(step)
    return steps


def upgrade_steps() -> list[UpgradeStep]:
    return parse_steps((ROOT / "CHANGELOG.md").read_text())


def is_listed(name: str) -> bool:
    return any(name in step.names for step in upgrade_steps())


def advice(kind: str) -> str:
    return (
        f"The manual of {VERSION} shows these {kind}. Restore each, or name it in the bold start of an upgrade step in "
        'CHANGELOG.md. See "List a break" in docs/contributing.md.'
    )
