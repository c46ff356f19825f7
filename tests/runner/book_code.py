"""Checks that each Rust block of these guides is part of a program that the workspace compiles.

usage: book_code.py, from the repository's root
"""

import re
import sys
from pathlib import Path

GUIDES = ["your-actors", "keyed-actors", "keyed-messages", "keyed-data", "json-calls", "shop"]
SOURCES = ["frameworks/task/examples/*/*.rs", "frameworks/task/keyed/examples/*/*.rs", "tests/bank/src/*.rs"]


def normalised(code: str) -> str:
    """Without comments and white space, and without the commas that rustfmt adds to broken lines."""
    bare = re.sub(r"\s", "", re.sub(r"(?m)(^|\s)//.*$", "", code))
    return re.sub(r",([)}])", r"\1", bare.replace("pub(crate)", ""))


def main() -> None:
    compiled = [normalised(path.read_text()) for pattern in SOURCES for path in Path().glob(pattern)]
    missing = []
    for guide in GUIDES:
        for block in re.findall(r"```rust\n(.*?)```", Path(f"docs/{guide}.md").read_text(), re.DOTALL):
            if not any(normalised(block) in source for source in compiled):
                missing.append(f"docs/{guide}.md has code that no program has; add it to tests/bank/src/guides.rs:\n{block}")
    sys.exit("\n".join(missing) or None)


if __name__ == "__main__":
    main()
