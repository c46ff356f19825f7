//! Resolves the references of a launch. The values go to the agent, and are not kept.

use mesos_access::secrets::{HasSecrets, Place, SecretName, Values};
use mesos_protocol::SecretUrl;
use mesos_protocol::container::Secret;
use mesos_protocol::executor::ExecutorInfo;
use mesos_protocol::roles::Role;
use mesos_protocol::status::{Reason, TaskState};
use mesos_protocol::task::TaskInfo;

use super::Master;
use super::launch::Refusal;

/// For all references of one launch together.
const MAX_LAUNCH_BYTES: usize = 1 << 20;

impl Master {
    /// `role` is that of the launch's resources.
    pub(super) fn resolve_secrets(
        &self,
        tasks: &mut [TaskInfo],
        new_executor: Option<&mut ExecutorInfo>,
        role: &Role,
    ) -> Result<Values, Refusal> {
        let (mut values, mut bytes) = (Values::new(), 0);
        let of_executor = new_executor.into_iter().flat_map(HasSecrets::secrets);
        for (place, secret) in tasks.iter_mut().flat_map(HasSecrets::secrets).chain(of_executor) {
            let Secret::Reference { name: reference, key } = secret else { continue };
            let url = SecretUrl::parse(reference);
            let name: SecretName = url.map_or(reference.as_str(), |url| url.secret).parse().map_err(Refusal::invalid)?;
            if key.is_some() {
                return Err(Refusal::invalid(format!("the secret {name} is a single value; remove the reference's `key`")));
            }
            // Before the lookup, so that the refusal does not tell whether the secret exists.
            if let Err(why) = name.check_role(role) {
                return Err(Refusal { state: TaskState::Error, reason: Reason::TaskUnauthorized, why });
            }
            let vault = self.vault.as_ref().ok_or_else(|| Refusal::invalid("this master has no secrets".to_owned()))?;
            let mut value = vault.reveal(&name).map_err(Refusal::invalid)?;
            if place == Place::Variable && (value.contains(&0) || str::from_utf8(&value).is_err()) {
                return Err(Refusal::invalid(format!("the secret {name} is not UTF-8 text without NUL; use it as a file")));
            }
            if let Some(url) = url {
                let not_text = |_| Refusal::invalid(format!("the secret {name} goes into a URL, so it must be UTF-8 text"));
                value = url.fill(str::from_utf8(&value).map_err(not_text)?).into_bytes().into();
            }
            bytes += value.len();
            if bytes > MAX_LAUNCH_BYTES {
                let why = format!("the secrets of a task or task group may have at most {MAX_LAUNCH_BYTES} bytes in total");
                return Err(Refusal::invalid(why));
            }
            values.insert(reference.clone(), value);
        }
        Ok(values)
    }
}
