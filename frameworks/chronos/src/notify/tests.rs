use mesos_framework::notify::recipients;
use serde_json::json;

use crate::{Config, definition::Definition};

#[test]
fn every_address_in_an_owner_list_is_mailed() {
    for (owner, expected) in [
        ("a@example.org;b@example.org", "a b"),
        (r#""Doe, Jo" <jo@example.org>, b@example.org;"#, "jo b"),
        (r#""Jo \"; Doe" <jo@example.org>; b@example.org"#, "jo b"),
        ("Doe, Jo <jo@example.org>", "jo"),
        ("a@example.org b@example.org", "a b"),
        ("jo@example.org (Jo), Ops (night) <ops@example.org>, mailto:c@example.org", "jo ops c"),
        (r#""Jo <jo@example.org>, b@example.org"#, "jo b"),
        ("ops team, @oncall", ""),
    ] {
        let job =
            Definition::read(&json!({ "name": "a", "command": "x", "owner": owner }), None, &Config::default()).unwrap();
        let user = |to: String| to.split(['<', '@']).nth_back(1).unwrap().to_owned();
        assert_eq!(job.owners().flat_map(recipients).map(user).collect::<Vec<_>>().join(" "), expected, "{owner}");
    }
}
