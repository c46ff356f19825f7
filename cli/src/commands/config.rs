//! `mesos config`: prints a daemon's effective configuration.

use std::path::Path;

use serde_json::json;

use crate::{
    args::{self, ConfigCommand},
    config::{Loaded, reference},
    daemons,
    failure::Failure,
    output, setup,
    table::Table,
};

pub(super) fn print(command: &ConfigCommand, loaded: &Loaded, as_json: bool) -> Result<(), Failure> {
    let checked = match command {
        ConfigCommand::Master(args) => daemons::master_config(args).map(drop),
        ConfigCommand::Agent(args) => daemons::check_agent(args, &loaded.values()),
        ConfigCommand::Check { unit, config } => return check(unit, &config.config_root, as_json),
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

fn check(unit: &str, config_root: &Path, as_json: bool) -> Result<(), Failure> {
    let is_checked = setup::check_unit(config_root, unit).map_err(Failure::new)?;
    if as_json {
        return output::json(&json!({ "unit": unit, "checked": is_checked }));
    }
    match is_checked {
        true => output::line(format!("{unit} accepts its settings")),
        false => output::line(format!("{unit} runs a program of its own, which checks its settings when it starts")),
    }
}
