import os
import random
import shlex
import unittest

import commands
import last_release
from last_release import VERSION, UpgradeStep


def changelog(steps):
    earlier = "### Upgrade steps\n\n- **`--old`** went in that release.\n"
    return f"# Changelog\n\n## Next\n\n### Upgrade steps\n\n{steps}\n### Added\n\n- **`--new`**\n\n## {VERSION}\n\n{earlier}"


def generator():
    return random.Random(int(os.environ.get("MESOS_SEED_BASE", "1")))


class UpgradeSteps(unittest.TestCase):
    def test_only_the_bold_start_of_a_new_step_counts(self):
        text = "- **`MESOS_NAME` of `mesos deploy`** is ignored. Write `--name`.\n- `--plain` is not bold.\n"
        expected = UpgradeStep(names=["MESOS_NAME", "mesos deploy"], commands=["mesos deploy"])
        self.assertEqual(last_release.parse_steps(changelog(text)), [expected])

    def test_flag_belongs_to_its_command(self):
        [step] = last_release.parse_steps(changelog("- **`mesos app\n  deploy --strict=true`** is refused.\n"))
        self.assertEqual(step.commands, ["mesos app deploy"])
        self.assertIn("--strict", step.names)
        self.assertNotIn("mesos app deploy", step.names)

    def test_any_names_are_read_back(self):
        rng = generator()
        for _ in range(200):
            steps = [
                ["".join(rng.choices("aZ-_/*#.", k=rng.randint(1, 9))) for _ in range(rng.randint(1, 3))] for _ in range(3)
            ]
            text = "".join(f"- **{', '.join(f'`{name}`' for name in names)}.** Use **`other`**.\n" for names in steps)
            self.assertEqual([step.names for step in last_release.parse_steps(changelog(text))], steps, text)


class Commands(unittest.TestCase):
    def test_any_arguments_are_read_back(self):
        rng = generator()
        lines = ["{}", "sudo {} 2>log", "A=1 {} | cat  # mesos no", "x=$({})", "cd a && bin/{} &"]
        for _ in range(500):
            words = ["mesos", *("".join(rng.choices("a1 -'\"|;#$(\\>", k=rng.randint(1, 6))) for _ in range(3))]
            line = rng.choice(lines).format(shlex.join(words))
            self.assertEqual(list(commands.calls(line)), [words], line)

    def test_only_a_line_without_placeholders_is_whole(self):
        page = "Use `mesos kill`.\n```console\nm1# mesos kill web\nmesos output\n$ mesos kill $task\n```\n"
        found = [(use.words[1:], use.is_whole) for use in commands.uses_in_text("page", page)]
        self.assertEqual(found, [(["kill", "web"], True), (["kill", "$task"], False), (["kill"], False)])

    def test_subcommand_has_the_flags_that_it_only_names(self):
        common = "| `--json` | Print JSON [env: MESOS_JSON] |\n"
        first = "# mesos a\n| `-y, --yes` | Go on [env: MESOS_YES] |\n[Common flags](mesos.md): `--json`.\n"
        _, second = commands.uses_in_reference("page", f"{first}## mesos a b\nAs above: `--yes`.\n", common)
        self.assertEqual(
            (second.words, second.variables), (["mesos", "a", "b", "--json", "--yes"], ["MESOS_JSON", "MESOS_YES"])
        )
