"""Prints each use of `mesos` in the manual of the last release as JSON. cli/src/released.rs checks them."""

import json
import re
import shlex
import sys
from collections.abc import Iterator
from dataclasses import asdict, dataclass, field

import last_release
from last_release import CODE_BLOCK, code_spans

# `mesos`, or one of its link names.
PROGRAM = re.compile(r"mesos(-(master|agent|slave|local|execute|resolve|ps|cat|tail))?|mpiexec-mesos|sbatch")
# What may precede the program in a shell's command.
PREFIX = re.compile(r"sudo|exec|do|then|\w+=.*")
# Quoted text, an operator that ends a command, or a comment. `2>log` ends it before the digit.
SHELL_TOKEN = re.compile(r"""'[^']*'|"(?:\\.|[^"\\])*"|\\.|(?P<end>\d?[<>]|[|&;()])|(?P<comment>(?<!\S)#.*)""")
PROMPT = re.compile(r"^[\w,]*[$#] ")
FLAG = re.compile(r"--[\w-]+|-\w")
# The reader or the shell would replace such a word.
PLACEHOLDER = re.compile(r"[$…]|\.\.\.|^[A-Z_]+$")


@dataclass
class Use:
    page: str
    words: list[str]
    is_whole: bool
    """Whether the words are a command line that must parse. Otherwise only the command and its flags must exist."""
    variables: list[str] = field(default_factory=list)
    """The environment variables that the command reads."""


def split_commands(line: str) -> Iterator[str]:
    """The simple commands of a shell's line, without their redirections. Substitutions in double quotes count too."""
    start = 0
    for token in SHELL_TOKEN.finditer(line):
        if token["end"] or token["comment"]:
            yield line[start : token.start()]
            start = token.end()
        elif token[0].startswith('"'):
            for substitution in re.findall(r"\$\(([^()]*)\)", token[0]):
                yield from split_commands(substitution)
    yield line[start:]


def calls(line: str) -> Iterator[list[str]]:
    """The words of each call of our program in a shell's line."""
    for command in split_commands(line):
        try:
            words = shlex.split(command)
        except ValueError:
            # The quoted text goes on in the next line.
            words = [*re.split("['\"]", command)[0].split(), "…"]
        while words and PREFIX.fullmatch(words[0]):
            del words[0]
        if len(words) > 1 and PROGRAM.fullmatch(words[0].rpartition("/")[2]):
            yield [words[0].rpartition("/")[2], *words[1:]]


def shell_lines(text: str) -> Iterator[str]:
    for language, block in CODE_BLOCK.findall(text):
        lines = block.replace("\\\n", " ").splitlines()
        if language == "sh":
            yield from lines
        elif language == "console":
            yield from (PROMPT.sub("", line) for line in map(str.strip, lines) if PROMPT.match(line))
        elif language == "text":
            # The examples in a command's help. A description may follow after a gap.
            yield from (line[2:].split("  ")[0] for line in lines if line.startswith("  "))


def uses_in_text(page: str, text: str) -> Iterator[Use]:
    for line in shell_lines(text):
        for words in calls(line):
            yield Use(page, words, is_whole=not any(PLACEHOLDER.search(word) for word in words))
    for span in code_spans(text):
        for words in calls(span):
            # `mesos help --all` is not in the parser's definition.
            yield Use(page, words, is_whole=words[1] == "help")


def described_flags(section: str) -> Iterator[tuple[list[str], list[str]]]:
    """The names and the variables of each flag in a table of the reference."""
    for cell, description in re.findall(r"^\| `(-[^`]*)` \|(.*)", section, re.MULTILINE):
        aliases = " ".join(re.findall(r"\[alias(?:es)?: ([^]]*)\]", description))
        names = FLAG.findall(re.split(r"[<\[]", cell)[0] + " " + aliases)
        yield names, re.findall(r"\[env: (\w+)", description)


def uses_in_reference(page: str, text: str, common_flags: str) -> Iterator[Use]:
    """A flag that a section only names is described earlier on its page, or among the common flags."""
    common = {name: variables for names, variables in described_flags(common_flags) for name in names}
    earlier: dict[str, list[str]] = {}
    common_names: list[str] = []
    for section in re.split(r"^##? (?=mesos )", text, flags=re.MULTILINE)[1:]:
        flags = {name: variables for names, variables in described_flags(section) for name in names}
        earlier |= flags
        if repeated := re.search(r"^As above: .*", section, re.MULTILINE):
            flags |= {name: earlier[name] for name in code_spans(repeated[0])}
        # A subcommand without this list takes the same as the one before it.
        if listed := re.search(r"^\[Common flags\].*", section, re.MULTILINE):
            common_names = code_spans(listed[0])
        command = section.partition("\n")[0].split()
        if "It takes the flags of" not in section:
            flags = {name: common[name] for name in common_names} | flags
        variables = sorted({variable for variables in flags.values() for variable in variables})
        yield Use(page, [*command, *flags], is_whole=False, variables=variables)


def all_uses(pages: dict[str, str]) -> Iterator[Use]:
    for page, text in pages.items():
        yield from uses_in_text(page, text)
        if page.startswith("docs/reference/"):
            yield from uses_in_reference(page, text, pages["docs/reference/mesos.md"])


def main() -> None:
    uses = []
    if last_release.has_commit():
        uses = list(all_uses(last_release.pages()))
        if not any(use.is_whole for use in uses) or not any(use.variables for use in uses):
            sys.exit(f"found no examples or no reference in the manual of {last_release.VERSION}")
    else:
        last_release.report_skip("manual::commands")
    steps = [asdict(step) for step in last_release.upgrade_steps()]
    advice = last_release.advice("commands, flags and variables")
    json.dump({"uses": [asdict(use) for use in uses], "steps": steps, "advice": advice}, sys.stdout)


if __name__ == "__main__":
    main()
