//! `mesos config`: prints a daemon's effective configuration.

use serde_json::json;

use crate::{
    args::{self, ConfigCommand},
    config::{Loaded, reference},
    daemons,
    failure::Failure,
    output,
    table::Table,
};

pub(super) fn print(command: &ConfigCommand, loaded: &Loaded, as_json: bool) -> Result<(), Failure> {
    let checked = match command {
        ConfigCommand::Master(args) => daemons::master_config(args).map(drop),
        ConfigCommand::Agent(args) => daemons::check_agent(args, &loaded.values()),
        ConfigCommand::Reference => return output::line(reference::markdown(&args::command())),
    };
    let settings =
        || loaded.settings.iter().map(|(name, setting)| (name.clone(), &setting.value, setting.source.to_string()));
    let all = settings().map(|(name, value, source)| (name, json!({ "value": value, "source": source }))).collect();
    let table = || {
        let mut table = Table::new(&["FLAG", "SOURCE", "VALUE"]);
        for (name, value, source) in settings() {
            table.row(vec![name, source, value.as_deref().unwrap_or("(not set)").replace('\n', "\\n")]);
        }
        table
    };
    super::show(as_json, &all, table, "")?;
    if let Err(failure) = checked {
        tracing::warn!("the daemon would not start: {}", failure.why);
    }
    Ok(())
}
