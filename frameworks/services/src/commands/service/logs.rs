//! `mesos service logs`.

use clap::Args;
use mesos_client::{
    failure::Failure,
    logs::{OutputFlags, merged},
};

use super::client::{Client, SchedulerFlags};

#[derive(Args, Debug)]
pub(crate) struct LogsArgs {
    /// A stack, a service or an instance; or a pattern with * and ?.
    name: String,
    #[command(flatten)]
    output: OutputFlags,
    #[command(flatten)]
    pub(super) scheduler: SchedulerFlags,
}

pub(super) async fn print(client: &Client, args: &LogsArgs, as_json: bool) -> Result<(), Failure> {
    let current = async || {
        let instances = client.instances(&args.name).await?;
        if instances.is_empty() {
            return Err(Failure::new(format!("no instance matches {}; `mesos service ps` lists them", args.name)));
        }
        Ok(instances.into_iter().filter_map(|instance| Some((instance.name, instance.task?.to_string()))).collect())
    };
    merged::print(client.cluster(), args.output.both_by_default(), as_json, current).await
}
