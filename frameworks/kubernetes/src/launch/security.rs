//! A container's user and privileges, within what its namespace's mapping allows.

use serde_json::{Value, json};

use crate::{
    model::{Container, Pod},
    namespaces::{Mapping, USER_ANNOTATION, User},
};

pub(super) fn admit(pod: &Pod, mapping: &Mapping) -> Result<(), String> {
    for container in pod.spec.all_containers() {
        user(pod, container, mapping)?;
    }
    let lacks = |field: &str, grant: &str| {
        let namespace = &mapping.name;
        Err(format!("{field} needs a grant; an administrator can run `mesos kubernetes map {namespace} ROLE:USERS:{grant}`"))
    };
    if pod.spec.host_network && !mapping.allows_host_network() {
        return lacks("spec.hostNetwork", "hostNetwork");
    }
    for (index, volume) in pod.spec.volumes.iter().enumerate() {
        if volume.host_path.as_ref().is_some_and(|host| !mapping.allows_host_path(&host.path)) {
            return lacks(&format!("spec.volumes[{index}].hostPath"), "hostPath=DIRECTORY");
        }
    }
    Ok(())
}

/// The task's user, if the container has a wish. Root stands in for any uid, to which the agent then switches.
pub(super) fn user<'a>(pod: &Pod, container: &Container, mapping: &'a Mapping) -> Result<Option<&'a User>, String> {
    let root = mapping.users.iter().find(|user| user.name == "root");
    match mapping.chosen_user(pod, container) {
        Err(_) if root.is_some() && !pod.metadata.annotations.contains_key(USER_ANNOTATION) => Ok(root),
        chosen => chosen,
    }
}

/// The agent's options for a container, without those for its volumes.
pub(super) fn options(pod: &Pod, container: &Container) -> Value {
    let own = &container.security_context;
    let shared = &pod.spec.security_context;
    json!({
        "uid": own.run_as_user.or(shared.run_as_user),
        "non_root": own.run_as_non_root.or(shared.run_as_non_root) == Some(true),
        "gid": own.run_as_group.or(shared.run_as_group),
        "groups": shared.supplemental_groups,
        "fs_group": shared.fs_group,
        "capabilities": own.capabilities,
        "no_new_privileges": own.allow_privilege_escalation == Some(false),
        "read_only_root": own.read_only_root_filesystem,
        "stdin": container.stdin,
        "termination_log": container.termination_message_path.as_ref().map(|path| format!("/{}", path.trim_matches('/'))),
    })
}
