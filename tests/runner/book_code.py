"""Checks that each Rust block of these guides is part of a program that the workspace compiles, and that the
README's is a whole file of the program that `mesos new actors` generates.

usage: book_code.py, from the repository's root
"""

import re
import sys
from pathlib import Path

GUIDES = [
    "your-actors",
    "keyed-concepts",
    "keyed-actors",
    "keyed-messages",
    "keyed-streams",
    "keyed-data",
    "json-calls",
    "end-users",
    "shop",
    "typed-tasks",
]
README_EXAMPLE = "examples/ping/counter.rs"
SOURCES = [
    "examples/**/*.rs",
    "tests/bank/src/*.rs",
]


def normalised(code: str) -> str:
    """Without comments and white space, and without the commas that rustfmt adds to broken lines."""
    bare = re.sub(r"\s", "", re.sub(r"(?m)(^|\s)//.*$", "", code))
    return re.sub(r",([)}])", r"\1", bare.replace("pub(crate)", ""))


def rust_blocks(page: str) -> list[str]:
    return re.findall(r"```rust\n(.*?)```", Path(page).read_text(), re.DOTALL)


def main() -> None:
    compiled = [normalised(path.read_text()) for pattern in SOURCES for path in Path().glob(pattern)]
    missing = []
    for guide in GUIDES:
        for block in rust_blocks(f"docs/{guide}.md"):
            if not any(normalised(block) in source for source in compiled):
                missing.append(f"docs/{guide}.md has code that no program has; add it to tests/bank/src/guides.rs:\n{block}")
    if rust_blocks("README.md") != [Path(README_EXAMPLE).read_text()]:
        missing.append(f"README.md must show {README_EXAMPLE}, whole and unchanged")
    sys.exit("\n".join(missing) or None)


if __name__ == "__main__":
    main()
