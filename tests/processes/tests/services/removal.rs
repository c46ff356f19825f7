//! The secrets and tokens of a stack that is removed. The simulated tests have its volumes and its framework.

use std::collections::BTreeMap;

use super::*;

const APP: &str = "
name: app
security: { auth: true, tls: true, passwords: [CHOSEN, GENERATED, REPLACED, SHARED] }
services:
  db: { command: sleep 1000, instances: 0 }
";
const USER: &str = "
name: user
services:
  web: { command: sleep 1000, instances: 0, secrets: { PASSWORD: services/app.shared } }
";

/// The names in a listing, in order.
fn names(cluster: &Cluster, command: &str) -> Vec<String> {
    let listing: BTreeMap<String, Vec<Value>> =
        serde_json::from_str(&cluster.expect(&format!("{command} --json"), 0, &[])).unwrap();
    Vec::from_iter(BTreeSet::from_iter(listing.values().flatten().map(|row| row["name"].as_str().unwrap().to_owned())))
}

#[test]
fn generated_secrets_and_tokens_go_with_the_data() {
    let cluster = Cluster::start(1);
    cluster.write("app.yaml", APP);
    cluster.write("user.yaml", USER);
    cluster.write("password", "swordfish");
    cluster.expect("secret put services/app.chosen --file password", 0, &[]);
    cluster.expect("service up app.yaml --min-uptime 0s", 0, &[]);
    cluster.expect("secret put services/app.replaced --file password", 0, &[]);
    cluster.expect("service up user.yaml --min-uptime 0s", 0, &[]);
    for name in ["app", "app.db", "services:app", "apple", "ops:app"] {
        cluster.expect(&format!("auth token {name}"), 0, &[]);
    }

    cluster.expect("remove app", 0, &["app is removed"]);
    assert_eq!((names(&cluster, "secret list").len(), names(&cluster, "auth tokens").len()), (5, 5));

    cluster.expect("service up app.yaml --min-uptime 0s", 0, &[]);
    cluster.expect("remove app --destroy-data", 0, &["app is removed"]);
    assert_eq!(names(&cluster, "secret list"), ["services/app.chosen", "services/app.replaced", "services/app.shared"]);
    assert_eq!(names(&cluster, "auth tokens"), ["apple", "ops:app"]);
}
