//! What `mesos stop`, `remove`, `restart`, `scale` and `rollback` do to a job.

use std::collections::BTreeSet;

use libprocess::collections::Collect;
use mesos_driver::access::Caller;
use mesos_framework::{prelude::*, workloads::Change};

use super::{Api, Refusal};
use crate::{
    Aurora,
    job::update::Command,
    model::{InstanceKey, JobKey, ResponseCode},
    ui,
};

pub(crate) fn apply(
    aurora: &mut Aurora,
    id: &str,
    change: Change,
    call: &Call<'_>,
    step: &mut Step,
) -> Result<String, ApiError> {
    let key = aurora.jobs.values().map(|job| &job.state.key).find(|key| ui::path(key) == id).cloned();
    let key = key.ok_or_else(|| change.refuse("the job is not active; start it with `aurora job create`"))?;
    let user = Caller::of(call.request).name().unwrap_or("anonymous").to_owned();
    Api { aurora, call, step, user }.change(&key, change).map_err(|refusal| match refusal {
        Refusal::Failure(ResponseCode::AuthFailed, why) => ApiError::new(403, why),
        Refusal::Failure(_, why) => ApiError::new(409, why),
        Refusal::UnknownMethod => call.no_route(),
    })
}

impl Api<'_> {
    fn change(&mut self, key: &JobKey, change: Change) -> Result<String, Refusal> {
        let id = ui::path(key);
        let job = self.changeable(key)?.ok_or_else(|| format!("{id} is not active"))?;
        let instances = job.state.instances.keys().copied().collect_set();
        let count = instances.len() as u32;
        match change {
            Change::Remove { .. } => {
                self.kill(key, &BTreeSet::new(), "")?;
                self.deschedule_cron_job(key)?;
                Ok("run `aurora job create` or `aurora cron schedule` with its file".to_owned())
            }
            Change::Restart => self.restart(key, &instances).map(|_| String::new()),
            Change::Scale(wanted @ 1..) => {
                if wanted > count {
                    let instance_id = instances.last().copied().unwrap_or_default();
                    self.add_instances(&InstanceKey { job_key: key.clone(), instance_id }, wanted - count)?;
                } else if wanted < count {
                    self.kill(key, &instances.into_iter().skip(wanted as usize).collect_set(), "")?;
                }
                Ok(format!("run `mesos scale {id} {count}`"))
            }
            Change::Rollback => {
                let update = job.update.as_ref().map(|update| update.summary.key.clone());
                let advice = "no update is active; run `aurora update start` with the earlier file";
                self.control(&update.ok_or_else(|| change.refuse(advice))?, Command::RollBack, "")?;
                Ok("run `aurora update start` again".to_owned())
            }
            _ => Err(change.refuse(format!("Aurora keeps no job without instances; use `mesos remove {id}`")).into()),
        }
    }
}
