//! Maps a namespace to a role and its run-as users. No Kubernetes user can change that.

use std::{
    path::{Component, Path},
    str::FromStr,
};

use mesos_framework::prelude::Role;
use serde::{Deserialize, Serialize};

use crate::model::{Container, Pod};

/// Chooses one of the namespace's users by name.
pub(crate) const USER_ANNOTATION: &str = "mesos.apache.org/user";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Mapping {
    pub(crate) name: String,
    pub(crate) role: Role,
    /// Not empty. The first is the default.
    pub(crate) users: Vec<User>,
    /// The directories of the agents below which pods may mount a `hostPath`.
    #[serde(default)]
    host_paths: Vec<String>,
    #[serde(default)]
    host_network: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct User {
    pub(crate) name: String,
    /// Mesos runs tasks by name, and `runAsUser` is a number.
    pub(crate) uid: Option<u32>,
}

impl User {
    pub(crate) fn named(name: &str) -> User {
        User { name: name.to_owned(), uid: (name == "root").then_some(0) }
    }

    fn parse(text: &str) -> Result<User, String> {
        let (name, uid) = text.split_once('=').map_or((text, None), |(name, uid)| (name, Some(uid)));
        if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c)) {
            return Err(format!("{name:?} is not the name of a Unix user"));
        }
        let uid = uid.map(str::parse).transpose();
        let uid = uid.map_err(|_| format!("the uid of {name} is not a number; separate namespaces with semicolons"))?;
        let user = User::named(name);
        if user.uid.is_some() && uid.is_some_and(|uid| uid != 0) {
            return Err("the uid of root is 0".into());
        }
        Ok(User { uid: user.uid.or(uid), ..user })
    }
}

impl FromStr for Mapping {
    type Err = String;

    fn from_str(text: &str) -> Result<Mapping, String> {
        let expected = "expected NAMESPACE=ROLE:USER, such as shop=eng:web=1001,batch";
        let (name, rest) = text.split_once('=').ok_or(expected)?;
        let (role, users) = rest.split_once(':').ok_or(expected)?;
        if name.is_empty() || !name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-') {
            return Err(format!("{name:?} is not the name of a namespace, which has lower-case letters, digits and dashes"));
        }
        let (users, grants) = users.split_once(':').unwrap_or((users, ""));
        let mut mapping = Mapping {
            name: name.to_owned(),
            role: Role::new(role).map_err(|error| error.to_string())?,
            users: users.split(',').map(User::parse).collect::<Result<_, _>>()?,
            host_paths: Vec::new(),
            host_network: false,
        };
        for grant in grants.split_terminator(',') {
            match grant.split_once('=') {
                None if grant == "hostNetwork" => mapping.host_network = true,
                None if grant == "hostPath" => mapping.host_paths.push("/".to_owned()),
                Some(("hostPath", path)) if path.starts_with('/') => mapping.host_paths.push(path.to_owned()),
                _ => return Err(format!("{grant:.60?} is no grant; use hostNetwork, hostPath or hostPath=/DIRECTORY")),
            }
        }
        Ok(mapping)
    }
}

impl Mapping {
    /// For a bridge without `--pod_namespaces`.
    pub(crate) fn of_default(role: Role, user: &str) -> Mapping {
        Mapping { name: "default".into(), role, users: vec![User::named(user)], host_paths: Vec::new(), host_network: false }
    }

    pub(crate) fn grants(&self) -> Vec<String> {
        let paths = self.host_paths.iter().map(|path| format!("hostPath={path}"));
        paths.chain(self.host_network.then(|| "hostNetwork".to_owned())).collect()
    }

    pub(crate) fn allows_host_path(&self, path: &str) -> bool {
        let path = Path::new(path);
        let climbs = path.components().any(|part| part == Component::ParentDir);
        !climbs && self.host_paths.iter().any(|allowed| path.starts_with(allowed))
    }

    pub(crate) fn allows_host_network(&self) -> bool {
        self.host_network
    }

    /// The user that a container asks for, or `None` if it leaves that open.
    pub(crate) fn chosen_user(&self, pod: &Pod, container: &Container) -> Result<Option<&User>, String> {
        let name = pod.metadata.annotations.get(USER_ANNOTATION);
        let uid = container.security_context.run_as_user.or(pod.spec.security_context.run_as_user);
        let non_root =
            container.security_context.run_as_non_root.or(pod.spec.security_context.run_as_non_root) == Some(true);

        let mut wishes = Vec::new();
        wishes.extend(name.map(|name| format!("the name {name:.64}")));
        wishes.extend(uid.map(|uid| format!("the uid {uid}")));
        wishes.extend(non_root.then(|| "runAsNonRoot".to_owned()));
        if wishes.is_empty() {
            return Ok(None);
        }
        let fits = |user: &&User| {
            name.is_none_or(|name| *name == user.name)
                && uid.is_none_or(|uid| user.uid == Some(uid))
                && !(non_root && user.uid == Some(0))
        };
        self.users.iter().find(fits).map(Some).ok_or_else(|| {
            let allowed = Vec::from_iter(self.users.iter().map(|user| user.name.as_str())).join(", ");
            format!(
                "no run-as user of the namespace {} matches {}; use {allowed}, or add USER=UID with `mesos kubernetes map`",
                self.name,
                wishes.join(" and "),
            )
        })
    }
}
