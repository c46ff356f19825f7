import tempfile
import unittest
from pathlib import Path

import changed
import flaky


class Changed(unittest.TestCase):
    def test_shared_and_unknown_files_select_everything(self):
        libraries = ["libprocess/src/lib.rs", "common/daemon/src/lib.rs", "sdk/framework/src/lib.rs"]
        for path in [*libraries, "Cargo.lock", "tests/run", "new"]:
            self.assertEqual(changed.select(["docs/aurora.md", path]).lines(), ["all"])

    def test_no_change_selects_nothing(self):
        self.assertEqual(changed.select([]).lines(), [])

    def test_framework_selects_its_users(self):
        selection = changed.select(["frameworks/myriad/src/lib.rs"])
        filters = " ".join(selection.rust_tests)
        self.assertIn("package(mesos-myriad)", filters)
        self.assertIn("contract::myriad", filters)
        self.assertNotIn("docker", filters)
        self.assertIn("myriad.spec.js", selection.browser_tests)
        self.assertFalse({"browser", "java"} & selection.steps)

    def test_framework_of_the_shared_cluster_selects_all_browser_tests(self):
        self.assertIn("browser", changed.select(["frameworks/marathon/src/lib.rs"]).lines())

    def test_imports_are_followed(self):
        sources = {"a": "", "b": "use crate::{\n    a::start,\n};", "c": "fn f() { super::b::g() }", "d": "let a = 1;"}
        with tempfile.TemporaryDirectory() as name:
            directory = Path(name)
            for module, text in sources.items():
                (directory / f"{module}.rs").write_text(text)
            self.assertEqual(changed.affected_modules(directory, [directory / "a.rs"]), {"a", "b", "c"})


class Flaky(unittest.TestCase):
    def test_nextest(self):
        report = """<testsuite>
            <testcase classname="c" name="passed"/>
            <testcase classname="c" name="failed"><failure>no</failure><rerunFailure>no</rerunFailure></testcase>
            <testcase classname="c" name="flaky"><flakyFailure>port in use</flakyFailure></testcase>
        </testsuite>"""
        self.assertEqual(list(flaky.from_nextest(report)), [("c flaky", "port in use")])

    def test_playwright(self):
        results = [{"errors": [{"message": "not visible"}]}, {"errors": []}]
        specs = [
            {"file": "a.js", "title": status, "tests": [{"status": status, "results": results}]}
            for status in ["unexpected", "flaky"]
        ]
        report = {"suites": [{"suites": [{"specs": specs}]}]}
        self.assertEqual(list(flaky.from_playwright(report)), [("a.js flaky", "not visible")])
