use std::collections::BTreeMap;

use base64::{Engine, prelude::BASE64_STANDARD};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::{render, universe};

fn render(template: &str, options: &Value) -> Result<Value, String> {
    let web = json!({
        "text": { "type": "string", "default": "" },
        "port": { "type": "integer", "default": 0, "maximum": 65535 },
        "mem": { "type": "number", "default": 64.0 },
        "args": { "type": "array", "default": ["a", 1] },
    });
    let tls = json!({ "properties": { "key": { "type": "string" }, "ca": { "type": "string" } }, "required": ["key"] });
    let definition = json!({
        "packagingVersion": "3.0", "name": "web", "version": "1", "resource": { "assets": { "image": "web:1" } },
        "config": { "properties": { "web": { "properties": web }, "tls": tls } },
        "marathon": { "v2AppMustacheTemplate": BASE64_STANDARD.encode(template) },
    });
    render::app(&definition, options.as_object().cloned(), None, "origin")
}

#[test]
fn defaults_sections_and_resources_are_rendered() {
    let template = r#"{ {{! café }} "é": "{{resource.assets.image}}", "mem": "{{web.mem}}", "args": {{web.args}},
        {{#web.port}} "port": {{web.port}}, {{/web.port}} {{#web.text}} "text": 1, {{/web.text}} {{#tls}} "tls": 1, {{/tls}}
        "labels": { "own": "x", "DCOS_PACKAGE_NAME": "other" } }"#;
    let mut app = render(template, &json!({})).unwrap();
    let labels = app.as_object_mut().unwrap().remove("labels").unwrap();
    assert_eq!(app, json!({ "é": "web:1", "mem": "64", "args": ["a", 1], "port": 0 }));
    assert_eq!([&labels["own"], &labels["DCOS_PACKAGE_NAME"], &labels["DCOS_PACKAGE_SOURCE"]], ["x", "web", "origin"]);
}

proptest! {
    #[test]
    fn values_stay_text(text in r#"(["\\&<>{},:\n\x00]|\PC){0,20}"#) {
        let template = r#"{ "a": "{{web.text}}", "b": "{{{web.text}}}", "c": {{web.args}} }"#;
        let app = render(template, &json!({ "web": { "text": text, "args": [text] } })).unwrap();
        prop_assert_eq!(json!([app["a"], app["b"], app["c"]]), json!([text, text, [text]]));
    }
}

#[test]
fn wrong_options_are_refused() {
    for (options, expected) in [
        (json!({ "web": { "prot": 1 } }), r#"there is no option web.prot; did you mean "port"?"#),
        (json!({ "web": { "port": "1, 2" } }), "option web.port: expected a whole number"),
        (json!({ "web": { "port": 70000 } }), "above the maximum"),
        (json!({ "web": { "text": ["x"] } }), "option web.text: expected a single value"),
        (json!({ "web": { "args": "x" } }), "expected a JSON array"),
        (json!({ "web": 1 }), "a group of options"),
        (json!({ "tls": { "ca": "x" } }), "the option tls.key is required"),
        (json!({ "resource": {} }), "there is no option resource"),
    ] {
        let error = render("{}", &options).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn wrong_templates_are_refused() {
    let options = json!({ "web": { "args": vec![1; 100] } });
    let endless = "{{#web.args}}{{#web.args}}{{#web.args}}text{{/web.args}}{{/web.args}}{{/web.args}}";
    for (template, expected) in
        [("{{> other}}", "partials"), ("{{web", "malformed"), ("[]", "JSON object"), (endless, "larger than 256 KiB")]
    {
        let error = render(template, &options).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn indexes_and_directories_give_the_same_packages() {
    let files = |files: &[(&str, &str)]| {
        universe::expand(files.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect()).unwrap()
    };
    let package = r#"{ "packagingVersion": "3.0", "name": "web", "version": "1.0" }"#;
    let from_directories = files(&[
        ("stack.yaml", "name: stack"),
        ("web/10/config.json", r#"{ "properties": { "web": { "properties": { "port": { "type": "integer" } } } } }"#),
        ("web/10/marathon.json.mustache", "{}"),
        ("web/10/package.json", package),
        ("web/9/package.json", package),
    ]);
    let stored: Value = serde_json::from_str(include_str!("../../fixtures/universe-package-1.json")).unwrap();
    let from_index = files(&[("stack.yaml", "name: stack"), ("index.json", &json!({ "packages": [stored] }).to_string())]);
    let parsed = |files: &BTreeMap<String, String>| Vec::from_iter(files.values().map(|text| text.parse::<Value>().ok()));
    assert_eq!(parsed(&from_directories), [None, Some(stored.clone())]);
    assert_eq!(parsed(&from_index), parsed(&from_directories));

    let entry = universe::entry(&stored.to_string()).unwrap().unwrap();
    assert_eq!((entry.name.as_str(), entry.release), ("web", Some(10)));
    assert_eq!(Vec::from_iter(entry.options.keys()), ["web.port"]);
    assert!(universe::entry("name: stack").unwrap().is_none());
}
