use serde_json::{Value, json};

use super::*;
use crate::{
    Config,
    model::{Group, Spec, input::read_app},
};

fn id(text: &str) -> Id {
    Id::parse(text).unwrap()
}

/// Applies `{id: app or null}`, and returns the ids of each step.
fn apply(catalog: &mut Catalog, apps: Value) -> Result<Vec<String>> {
    let edit = |(name, body): (&String, &Value)| {
        let app = read_app(&id(name), body, None, false, &Config::default());
        (id(name), if body.is_null() { Edit::remove() } else { Edit::put(Spec::App(app.unwrap())) })
    };
    let mut next = catalog.clone();
    let changed = next.apply(
        apps.as_object().unwrap().iter().map(edit).collect(),
        catalog.head.version.plus_seconds(1),
        |_| false,
        |_| true,
    )?;
    let steps = plan::steps(&next, &changed)?;
    next.prune(&changed, 3, |_| false);
    *catalog = next;
    Ok(steps.iter().map(|step| step.definitions.iter().map(|one| one.id.flat()).collect::<Vec<_>>().join(" ")).collect())
}

#[test]
fn service_ports_are_unique_and_stable() {
    let catalog = &mut Catalog::new(Head::default(), 100..103);
    let ports = |catalog: &Catalog, name| catalog.get(&id(name)).unwrap().spec.service_ports();
    let apps = json!({ "a": { "cmd": "x", "ports": [0, 0] }, "b": { "cmd": "x", "ports": [100] } });
    apply(catalog, apps.clone()).unwrap();
    assert_eq!(ports(catalog, "a"), [101, 102]);
    assert!(apply(catalog, apps).unwrap().is_empty());
    assert!(matches!(apply(catalog, json!({ "c": { "cmd": "x" } })), Err(Error::Invalid(_))));
    apply(catalog, json!({ "b": null, "c": { "cmd": "x" } })).unwrap();
    assert_eq!(ports(catalog, "c"), [100]);
}

#[test]
fn steps_follow_dependencies() {
    let catalog = &mut Catalog::new(Head::default(), 100..200);
    let needs = |dependencies: &[&str]| json!({ "cmd": "x", "dependencies": dependencies });
    let steps = apply(catalog, json!({ "a": needs(&["db"]), "db/x": needs(&["y"]), "db/y": needs(&[]), "z": needs(&[]) }));
    assert_eq!(steps.unwrap(), ["a db_x db_y z", "db_y z", "db_x", "a"]);
    assert!(matches!(apply(catalog, json!({ "db/new": needs(&["/a"]) })), Err(Error::Invalid(_))));
    for clash in ["db", "z/below"] {
        assert!(matches!(apply(catalog, json!({ clash: needs(&[]) })), Err(Error::Status(409, _))));
    }
}

#[test]
fn history_is_bounded() {
    let catalog = &mut Catalog::new(Head::default(), 100..200);
    for n in 0..10 {
        apply(catalog, json!({ "g/a": { "cmd": n } })).unwrap();
    }
    assert_eq!((catalog.versions(&id("g/a")).count(), catalog.group_versions(&id("g")).len()), (3, 3));
    for n in 0..20 {
        apply(catalog, json!({ format!("big{n}"): { "cmd": "x".repeat(250_000) } })).unwrap();
        apply(catalog, json!({ format!("big{n}"): null })).unwrap();
    }
    assert!(catalog.total_bytes - catalog.current_bytes <= MAX_HISTORY_BYTES);
    assert!(catalog.latest(&id("big0")).is_none() && catalog.get(&id("g/a")).is_some());
}

#[test]
fn group_dependency_starts_at_the_group() {
    let catalog = &mut Catalog::new(Head::default(), 100..200);
    apply(catalog, json!({ "store": { "cmd": "x" } })).unwrap();
    for path in ["../store", "./../store", "sub/../../store"] {
        let group = Group { dependencies: vec![path.into()], ..Group::settings(None) };
        let mut edits = Edits::from([(id("shop/c"), Edit::put(Spec::Group(group)))]);
        catalog.resolve_dependencies(&mut edits);
        assert_eq!(edits[&id("shop/c")].spec.as_ref().unwrap().dependencies(), ["/shop/store"], "{path}");
    }
}

#[test]
fn relative_dependencies_name_what_exists() {
    let catalog = &mut Catalog::new(Head::default(), 100..200);
    let (plain, paths) = (json!({ "cmd": "x" }), ["api", "../api", "../data/db", "shop/data/db", "auth", "shop", "typo"]);
    apply(catalog, json!({ "auth": plain, "api": plain })).unwrap();
    let web = json!({ "cmd": "x", "dependencies": paths });
    apply(catalog, json!({ "shop/front/web": web, "shop/front/api": plain, "shop/data/db": plain })).unwrap();
    assert_eq!(
        catalog.get(&id("shop/front/web")).unwrap().spec.dependencies().join(" "),
        "/shop/front/api /shop/front/api /shop/data/db /shop/data/db /auth /shop/front/shop /shop/front/typo"
    );
    apply(catalog, json!({ "shop/front/shop": plain })).unwrap();
    let warnings = catalog.missing_dependencies(&id("shop"));
    assert!(
        matches!(&warnings[..], [one] if one.starts_with("/shop/front/web depends on /shop/front/typo,")),
        "{warnings:?}"
    );
    assert!(catalog.missing_dependencies(&id("shop/data")).is_empty());
}

#[test]
fn chains_have_up_to_1000_links() {
    let chain = |links: i32, step: i32| {
        let name = |n: i32| format!("a{}", 5000 + n * step);
        let app = |n| (name(n), json!({ "cmd": "x", "ports": [], "dependencies": (n > 0).then(|| [name(n - 1)]) }));
        apply(&mut Catalog::new(Head::default(), 100..200), (0..=links).map(app).collect())
    };
    // With descending names, the search starts at the far end of the chain.
    let steps = chain(1000, -1).unwrap();
    assert_eq!((steps.len(), steps[1].as_str()), (1002, "a5000"));
    assert!(matches!(chain(1001, 1), Err(Error::Invalid(_))));
}

#[test]
fn an_external_volume_has_one_user() {
    let catalog = &mut Catalog::new(Head::default(), 100..200);
    let app = |instances: u32, shared: bool| {
        let external = json!({ "name": "data", "provider": "dvdi", "options": { "dvdi/driver": "nfs" }, "shared": shared });
        let volumes = json!([{ "containerPath": "/data", "external": external }]);
        json!({ "instances": instances, "container": { "docker": { "image": "x" }, "volumes": volumes } })
    };
    apply(catalog, json!({ "a": app(1, false), "reader": app(1, true) })).unwrap();
    for refused in [json!({ "a": app(2, false) }), json!({ "b": app(1, false) })] {
        assert!(matches!(apply(catalog, refused), Err(Error::Invalid(_))));
    }
    apply(catalog, json!({ "a": null, "b": app(1, false) })).unwrap();
}

#[test]
fn stored_rollback_is_not_undone() {
    let stored: Vec<Arc<Definition>> = serde_json::from_str(include_str!("../../fixtures/rollback-1.json")).unwrap();
    let mut catalog = Catalog::new(Head::default(), 100..103);
    for (definition, target) in stored.iter().zip([None, Some(stored[0].version), None]) {
        catalog.push(definition.clone());
        assert_eq!(catalog.rollback_target(definition).map(|old| old.version), target);
    }
}

#[test]
fn scaling_is_no_release() {
    let catalog = &mut Catalog::new(Head::default(), 100..200);
    let mut targets = Vec::new();
    for (command, instances) in [("old", 2), ("old", 0), ("new", 2), ("new", 3)] {
        apply(catalog, json!({ "a": { "cmd": command, "instances": instances } })).unwrap();
        let target = catalog.rollback_target(catalog.get(&id("a")).unwrap());
        targets.push(target.and_then(|old| old.app()?.cmd.clone()));
    }
    assert_eq!(targets, [None, None, Some("old".to_owned()), Some("old".to_owned())]);
}

#[test]
fn stored_watches_and_kept_volumes_are_read() {
    let stored: Vec<Arc<Definition>> = serde_json::from_str(include_str!("../../fixtures/removal-2.json")).unwrap();
    let mut catalog = Catalog::new(Head::default(), 100..103);
    for definition in &stored {
        catalog.push(definition.clone());
    }
    assert_eq!(catalog.fallback(&stored[1]), Some(&stored[0]));
    assert_eq!(Vec::from_iter(stored.iter().map(|one| one.keeps_volumes)), [false, false, true]);
}

#[test]
fn one_group_leaves_bytes_for_the_others() {
    let catalog = &mut Catalog::new(Head::default(), 100..200);
    let mut fill = |group: &str| {
        for number in 0.. {
            let mut next = catalog.clone();
            apply(&mut next, json!({ format!("{group}/{number}"): { "cmd": "x".repeat(200_000), "ports": [] } })).unwrap();
            match next.check_share(catalog, &id(group), None, |_| true) {
                Ok(()) => *catalog = next,
                Err(refusal) => return (number, format!("{refusal:?}")),
            }
        }
        unreachable!()
    };
    let (first, refusal) = fill("eng");
    assert!(refusal.contains("/eng holds") && refusal.contains("such as /eng/"), "{refusal}");
    assert!(fill("ops").0 >= first / 10, "{first}");
}
