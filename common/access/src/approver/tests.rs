use std::collections::{BTreeMap, BTreeSet};

use mesos_protocol::{
    operation::Operation,
    resources::{Reservation, Resources},
};

use super::*;
use crate::policy::Policy;

fn approver(acls: &str, principal: Option<&str>) -> Approver {
    let security = Security { acls: Some(Arc::new(acls.parse().unwrap())), ..Security::default() };
    Approver::new(Some(Arc::new(security)), &Caller::new(principal, false))
}

fn role(name: &str) -> Role {
    Role::new(name).unwrap()
}

fn member(name: &str, run_as: &[&str]) -> Grant {
    Grant::Member { role: role(name), run_as: run_as.iter().map(|user| user.to_string()).collect() }
}

/// The approver of the user `ada`.
fn with_grants(security: Security, grants: &[Grant]) -> Approver {
    let mut user = User::default();
    grants.iter().for_each(|grant| user.grant(grant));
    security.set_policy(Policy { enforced: true, users: [("ada".to_owned(), Arc::new(user))].into(), ..Policy::default() });
    Approver::new(Some(Arc::new(security)), &Caller::new(Some("ada"), false))
}

#[test]
fn agent_without_acls_applies_those_of_the_masters() {
    let denied = r#"{"access_sandboxes": [{"principals": {"values": ["eve"]}, "users": {"type": "NONE"}}]}"#;
    let reads = |own: Option<&str>, name| {
        let security = Security { acls: own.map(|acls| Arc::new(acls.parse().unwrap())), ..Security::default() };
        security.set_policy(Policy { master_acls: Some(Arc::new(denied.parse().unwrap())), ..Policy::default() });
        Approver::new(Some(Arc::new(security)), &Caller::new(Some(name), false)).allows(Action::AccessSandboxes, "web")
    };
    assert_eq!([reads(None, "eve"), reads(None, "ops"), reads(Some(r#"{"permissive": true}"#), "eve")], [false, true, true]);
}

#[test]
fn first_matching_rule_decides() {
    let acls = r#"{"view_roles": [
            {"principals": {"values": ["ops"]}, "roles": {"type": "ANY"}},
            {"principals": {"type": "NONE"}, "roles": {"values": ["prod/%", "db"]}}]}"#;
    let roles = ["prod", "prod/a", "prod/a/b", "production/a", "db", "db/a"];
    for principal in [None, Some("eve")] {
        let approver = approver(acls, principal);
        assert_eq!(roles.map(|role| approver.allows(Action::ViewRoles, role)), [true, false, false, true, false, true]);
        assert!(!approver.sees_everything() && approver.allows_all(Action::RunTasks));
    }
    let ops = approver(acls, Some("ops"));
    assert!(ops.sees_everything() && !ops.allows_all(Action::Administer));
}

#[test]
fn moving_a_reservation_needs_both_rights() {
    let acls = r#"{"permissive": false,
            "reserve_resources": [{"principals": {"type": "ANY"}, "roles": {"values": ["new"]}}],
            "unreserve_resources": [{"principals": {"type": "ANY"}, "reserver_principals": {"values": ["ada"]}}]}"#;
    let reserved = |role: &str, by: &str| {
        let reservation = Reservation::dynamic(mesos_protocol::roles::Role::new(role).unwrap()).by(by);
        Resources::none().cpus(1).push_reservation(&reservation).unwrap()
    };
    let moves = |owner, role| {
        let operation = Operation::Reserve { source: Some(reserved("old", owner)), resources: reserved(role, "ada") };
        approver(acls, None).check_operation(&operation).is_ok()
    };
    assert_eq!([moves("ada", "new"), moves("bob", "new"), moves("ada", "other")], [true, false, false]);
}

#[test]
fn member_runs_only_in_its_roles_as_its_users() {
    let ada = with_grants(Security::default(), &[member("eng", &["web"]), member("ops", &["db"])]);
    let runs = |name: &str, user: &str| ada.check_workload(&Workload::new(&role(name), user)).is_ok();
    assert_eq!([runs("eng", "web"), runs("eng/ci", "web"), runs("ops", "db")], [true; 3]);
    assert_eq!([runs("eng", "db"), runs("eng", ""), runs("engine", "web"), runs("*", "web")], [false; 4]);
    let refusal =
        ada.check_workload(&Workload::new(&role("eng"), "web").privileged("a host volume")).unwrap_err().to_string();
    assert!(refusal.contains("a host volume") && refusal.contains("`mesos grant ada member --role eng --run-as root`"));
    assert!(ada.sees_workload(&Workload::new(&role("eng"), "root")) && !ada.sees_workload(&Workload::new(None, "web")));
    assert_eq!(ada.default_user(&role("eng/ci"), "root").as_deref(), Some("web"));
    assert_eq!(ada.default_role(&Role::any()), None);
}

#[test]
fn levels_allow_their_actions() {
    let actions = [Action::ViewTasks, Action::RunTasks, Action::AccessMesosLogs, Action::Administer];
    for (grants, expected) in [
        (vec![], [false; 4]),
        (vec![member("eng", &["root"])], [false; 4]),
        (vec![Grant::Viewer], [true, false, false, false]),
        (vec![Grant::Framework], [true, true, false, false]),
        (vec![Grant::Administrator], [true; 4]),
    ] {
        let ada = with_grants(Security::default(), &grants);
        assert_eq!(actions.map(|action| ada.allows_all(action)), expected, "{grants:?}");
        assert!(!ada.for_principal(Some("eve")).allows_all(Action::ViewTasks));
        assert!(!ada.for_principal(None).allows_all(Action::ViewTasks));
        assert!(ada.for_caller(&Caller::new(Some("eve"), true)).allows_all(Action::Administer));
    }
}

#[test]
fn policy_and_acls_must_both_allow() {
    let acls = r#"{"run_tasks": [{"principals": {"type": "NONE"}, "users": {"values": ["root"]}}]}"#;
    let security = Security { acls: Some(Arc::new(acls.parse().unwrap())), ..Security::default() };
    let ada = with_grants(security, &[Grant::Administrator]);
    assert!(ada.allows(Action::RunTasks, "web") && !ada.for_principal(Some("eve")).allows(Action::RunTasks, "web"));
    let refusal = ada.check_run_as(&Workload::new(None, "web").privileged("a host volume")).unwrap_err();
    assert!(refusal.to_string().contains("--acls does not grant it run_tasks"), "{refusal}");
}

fn deployer(name: &str, run_as: &[&str]) -> Grant {
    Grant::Deployer { role: role(name), run_as: run_as.iter().map(|user| user.to_string()).collect() }
}

#[test]
fn deployer_has_no_action_that_a_viewer_lacks() {
    let ada = with_grants(Security::default(), &[deployer("eng", &["root"])]);
    let viewer = with_grants(Security::default(), &[Grant::Viewer]);
    let eng = role("eng");
    for action in Action::ALL {
        for object in ["eng", "root", "ada"] {
            assert!(
                !ada.allows_in(*action, Some(&eng), object) || viewer.allows_in(*action, Some(&eng), object),
                "{action:?}"
            );
        }
    }
    let sees = |name: &str| ada.sees_workload(&Workload::new(&role(name), "web"));
    assert_eq!([sees("eng"), sees("eng/web"), sees("ops")], [true, true, false]);
}

#[test]
fn deployer_deploys_only_in_its_roles_as_its_users() {
    let ada = with_grants(Security::default(), &[deployer("eng", &["web"])]);
    assert_eq!(ada.check_deploy(&role("eng/shop"), Some("web")).unwrap(), Some(deployer("eng", &["web"])));
    assert!(ada.check_deploy(&role("ops"), None).is_err());
    let refusal = ada.check_deploy(&role("eng"), Some("db")).unwrap_err().to_string();
    assert!(refusal.contains("`mesos grant ada deployer --role eng --run-as db`"), "{refusal}");
    assert_eq!(ada.while_deploying().default_role(&Role::any()), Some(role("eng")));
}

#[test]
fn release_0_5_0_reads_a_deployer_as_a_user_without_grants() {
    /// `User` as it was released.
    #[derive(Debug, Default, PartialEq, serde::Deserialize)]
    #[serde(default)]
    struct Released {
        administrator: bool,
        viewer: bool,
        framework: bool,
        roles: BTreeMap<String, BTreeSet<String>>,
        reads: BTreeSet<String>,
        writes: BTreeSet<String>,
        password_set: Option<u64>,
    }

    let sent = r#"{"roles":{},"deploys":{"eng":["web"]},"password_set":null}"#;
    let user: User = serde_json::from_str(sent).unwrap();
    assert_eq!(user.grants(), [deployer("eng", &["web"])]);
    assert_eq!(serde_json::to_string(&user).unwrap(), sent);
    assert_eq!(serde_json::from_str::<Released>(sent).unwrap(), Released::default());
}
