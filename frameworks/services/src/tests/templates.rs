//! Values stay text, and templates stay within bounds.

use std::process::Command;

use minijinja::value::Serde;
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::template::{Format, Renderer, mentions};

fn render(source: &str, value: &Value, format: Format) -> Result<String, String> {
    Renderer::new(&Serde(json!({ "v": value })).into()).render("t", source, format)
}

#[test]
fn templates_cannot_read_files_or_run_away() {
    let list = json!(vec!["x".repeat(100); 100]);
    for (source, expected) in [
        ("{% include '/etc/passwd' %}", "the only statements"),
        ("{% set a = v ~ v %}", "the only statements"),
        ("{%- with a = v %}{% endwith %}", "the only statements"),
        ("{{ range(99999) }}", "unknown function"),
        ("{{ 'a' * 99999999 }}", "* and ** are not allowed"),
        ("{{ 'a' | indent(99999999) }}", "unknown filter"),
        ("{% for a in [v ~ v] %}{% endfor %}", "a loop's header"),
        ("{% for a in (v, v) %}{% endfor %}", "a loop's header"),
        ("{% for a in v recursive %}{{ loop(v) }}{% endfor %}", "a loop's header"),
        (&"{% for a in v %}".repeat(4), "loops nest at most 3 deep"),
        (&("{% for a in v %}".repeat(3) + &"{% endfor %}".repeat(3)), "more than 100,000 steps"),
        ("{% for a in v %}{{ v | join }}{% endfor %}", "larger than 64 KiB"),
        ("{{ v | join(v | join) | length }}", "larger than 64 KiB"),
        (&format!("{{{{ v{} }}}}", " ~ v".repeat(60)), "the tag is too long"),
    ] {
        let error = render(source, &list, Format::Line).unwrap_err();
        assert!(error.contains(expected), "{source}: {error}");
    }
}

#[test]
fn values_are_written_for_their_format() {
    let text = json!("a\n<b>&'\"");
    assert_eq!(render("{{ v }}", &text, Format::Xml).unwrap(), "a\n&lt;b&gt;&amp;&apos;&quot;");
    assert!(render("k={{ v }}", &text, Format::Line).unwrap_err().contains("a value has a line break"));
    assert_eq!(render("{{ v }}", &json!("{{ 1 + 1 }}"), Format::Line).unwrap(), "{{ 1 + 1 }}");
    assert_eq!(render("{{ v[0] }} {{ v[1] }} {{ 'x' if not v }}", &json!([true, 2]), Format::Shell).unwrap(), "true 2 ");
    assert_eq!(render("{% raw %}${#a}{% endraw %}", &text, Format::Shell).unwrap(), "${#a}");
    assert_eq!(Vec::from_iter(mentions("{{ a.b }} c.d {{ e['f'] }}")), ["a", "a.b", "b", "b.*", "e", "e.*"]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn the_shell_gets_a_value_as_one_word(text in "([a-z=,.-]|[ \n'\"`$(){};&|<>*?~#!\\\\é]){0,12}") {
        let context = Serde(json!({ "v": text })).into();
        let mut renderer = Renderer::new(&context);
        let script = renderer.render("t", "printf '<%s>' {{ v }}; : \"{{ v }}\" '{{ v }}'", Format::Shell).unwrap();
        let output = Command::new("/bin/sh").args(["-ec", &script]).envs(renderer.variables).output().unwrap();
        prop_assert!(output.status.success() && output.stderr.is_empty());
        prop_assert_eq!(String::from_utf8(output.stdout).unwrap(), format!("<{text}>"));
    }

    #[test]
    fn yaml_gets_a_value_as_one_string(text in "(\\PC|[\n\r\t:#'\"\u{85}\u{2028}]){0,12}") {
        let rendered = render("key: {{ v }}", &json!(text), Format::Json).unwrap();
        prop_assert_eq!(serde_saphyr::from_str::<Value>(&rendered).unwrap(), json!({ "key": text }));
    }

    #[test]
    fn any_template_ends_within_bounds(source in "(\\{\\{|\\}\\}|\\{%|%\\}| for a in v | endfor | if v | endif |[v~+|(),' \\[\\]]| join){0,24}") {
        let result = render(&source, &json!(["a", "b"]), Format::Shell);
        prop_assert!(result.unwrap_or_else(|error| error).len() < 4096);
    }
}
