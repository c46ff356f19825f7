//! Mappings, subnets, Services and claims, without a cluster.

use mesos_driver::state::Entry;
use mesos_framework::{Settings, fetch::Fetched, testing::Harness};
use mesos_protocol::resources::Resources;
use proptest::{prelude::*, test_runner::RngSeed};
use serde_json::json;

use super::*;

fn bridge() -> Harness<Kubernetes> {
    let mut config: Config = mesos_protocol::flags::unsaid();
    config.pod_namespaces = vec!["fixed=*:web".parse().unwrap()];
    config.pod_cidr = "10.244.0.0/23".parse().ok();
    config.provision_volumes = true;
    let stored: BTreeMap<String, Value> = serde_json::from_str(include_str!("../../fixtures/state-2.json")).unwrap();
    let entries = stored.into_iter().map(|(key, value)| Entry::new(key, value.to_string().into_bytes().into(), 1));
    Harness::load(Settings::default(), config, entries.collect()).unwrap()
}

fn pod(spec: &Value) -> Pod {
    Pod::parse(&json!({ "metadata": { "namespace": "shop" }, "spec": spec })).unwrap()
}

fn put_volume(bridge: &mut Harness<Kubernetes>, handle: &str, phase: &str, policy: &str) {
    let csi = json!({ "driver": "mesos.apache.org", "volumeHandle": handle, "volumeAttributes": { "role": "eng" } });
    let volume = json!({ "spec": { "csi": csi, "persistentVolumeReclaimPolicy": policy }, "status": { "phase": phase } });
    bridge.apply(|bridge, step| bridge.on_change(Collection::Volumes, Change::Put("pvc-1".into(), volume), step));
}

#[test]
fn mappings_are_checked_and_stored() {
    let mut bridge = bridge();
    assert!(bridge.framework().namespaces["shop"].allows_host_path("/var/log/x"));
    for (method, name, mapping, status) in [
        ("PUT", "new", "eng:web", 200),
        ("PUT", "fixed", "eng:web", 409),
        ("PUT", "a=b", "eng:web", 400),
        ("PUT", "bad", "eng:web:hostPID", 400),
        ("DELETE", "shop", "", 200),
        ("DELETE", "shop", "", 404),
    ] {
        let reply = bridge.call(method, &format!("/v1/bridge/namespaces/{name}"), json!({ "mapping": mapping }));
        assert_eq!(reply.0, status, "{method} {name}: {}", reply.1);
    }
    bridge.fail_over();
    assert_eq!(Vec::from_iter(bridge.framework().namespaces.keys()), ["fixed", "new"]);
}

#[test]
fn each_host_keeps_one_subnet() {
    let mut bridge = bridge();
    let total: Resources = "cpus:4;mem:4096".parse().unwrap();
    let agents = [("a", 1), ("b", 2), ("c", 1), ("d", 3)].map(|(name, host)| {
        json!({
            "id": name, "hostname": name, "address": format!("10.0.0.{host}:5051"), "attributes": [], "is_connected": true,
            "is_active": true, "total": total, "unused": total,
        })
    });
    bridge.apply(|bridge, step| bridge.on_agents(serde_json::from_value(json!(agents)).unwrap(), step));
    let subnets = ["node a", "node b", "node c", "node d"]
        .map(|key| text(&bridge.fetches[key].body.as_ref().unwrap()["metadata"]["annotations"][crate::subnets::ANNOTATION]));
    assert_eq!(subnets, ["10.244.1.0/24", "10.244.0.0/24", "10.244.1.0/24", ""]);
    bridge.fetched("node d", Ok(Fetched::new(200, "{}")));
    assert_eq!(bridge.fetches["node d"].body.as_ref().unwrap()["status"]["allocatable"]["pods"], "0");
}

#[test]
fn only_a_released_volume_with_the_policy_delete_is_destroyed() {
    let mut bridge = bridge();
    put_volume(&mut bridge, "other-cluster.pvc-1", "Released", "Delete");
    put_volume(&mut bridge, "kubernetes.pvc-1", "Released", "Retain");
    for change in [Change::Gone("pvc-1".into()), Change::Listed([].into())] {
        put_volume(&mut bridge, "kubernetes.pvc-1", "Bound", "Delete");
        bridge.apply(|bridge, step| bridge.on_change(Collection::Volumes, change, step));
    }
    assert_eq!(bridge.stored().bytes("destroy/").count(), 0);
    put_volume(&mut bridge, "kubernetes.pvc-1", "Released", "Delete");
    assert_eq!(Vec::from_iter(bridge.stored().bytes("destroy/").map(|(id, _)| id)), ["kubernetes.pvc-1"]);
}

#[test]
fn volume_of_another_role_is_refused() {
    let mut bridge = bridge();
    put_volume(&mut bridge, "kubernetes.pvc-1", "Bound", "Delete");
    let claim = json!({ "spec": { "volumeName": "pvc-1" }, "status": { "phase": "Bound" } });
    bridge.apply(|bridge, step| bridge.on_change(Collection::Claims, Change::Put("shop/data".into(), claim), step));
    let pod = pod(&json!({ "volumes": [{ "persistentVolumeClaim": { "claimName": "data" } }] }));
    let admit = |mapping: &str| bridge.framework().cluster.claims.admit(&pod, &mapping.parse().unwrap());
    assert_eq!(admit("shop=eng:web"), Ok(()));
    assert!(admit("shop=sales:web").unwrap_err().contains("in the role eng"));
}

#[test]
fn pod_finds_the_services_of_its_namespace() {
    let mut services = Services::new(Some([10, 96, 0, 10].into()));
    for (key, ip) in [("shop/my-db", "10.96.1.1"), ("shop/headless", "None"), ("shop-2/web", "10.96.1.2")] {
        let spec = json!({ "clusterIP": ip, "ports": [{ "name": "a-b", "protocol": "UDP", "port": 53 }] });
        services.apply(Change::Put(key.into(), json!({ "spec": spec })));
    }
    assert!(services.admit(&pod(&json!({}))).is_err(), "the list is incomplete");
    let expected = json!({
        "MY_DB_SERVICE_HOST": "10.96.1.1", "MY_DB_SERVICE_PORT": "53", "MY_DB_SERVICE_PORT_A_B": "53",
        "MY_DB_PORT": "udp://10.96.1.1:53", "MY_DB_PORT_53_UDP": "udp://10.96.1.1:53", "MY_DB_PORT_53_UDP_PROTO": "udp",
        "MY_DB_PORT_53_UDP_PORT": "53", "MY_DB_PORT_53_UDP_ADDR": "10.96.1.1",
    });
    assert_eq!(json!(services.variables(&pod(&json!({})))), expected);
    assert!(services.variables(&pod(&json!({ "enableServiceLinks": false }))).is_empty());

    let labels = services.network_labels(&pod(&json!({ "dnsConfig": { "options": [{ "name": "ndots", "value": "2" }] } })));
    let dns: Value = serde_json::from_str(labels.get("mesos.dns").unwrap()).unwrap();
    assert_eq!([&dns["search"][0], &dns["options"]], [&json!("shop.svc.cluster.local"), &json!(["ndots:2"])]);
    assert_eq!(services.network_labels(&pod(&json!({ "dnsPolicy": "Default" }))).get("mesos.dns"), None);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn grant_covers_only_its_directory(directory in "(/[a-z=:]{1,4}){1,3}", name in "[a-z]{1,4}") {
        let mapping: Mapping = format!("a=eng:root:hostPath={directory}").parse().unwrap();
        let allowed = ["/", "", "/../"].map(|joint| mapping.allows_host_path(&[&directory, joint, &name].concat()));
        prop_assert_eq!(allowed, [true, false, false]);
        prop_assert!(!mapping.allows_host_network());
    }
}
