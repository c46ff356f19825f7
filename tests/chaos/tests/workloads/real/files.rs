//! Gives the simulator's files a real program, and adds what the simulator cannot run.

use std::path::Path;

use serde_json::{Value, json};

use crate::workloads::{files::START_SECONDS, steps::Shape};

pub(super) const SECRET: &str = "services/password";
pub(super) const SECRET_VARIABLE: &str = "PASSWORD";
/// The file in which the hook `backup` notes its instance.
pub(super) const BACKED_UP_INSTANCE: &str = "backed-up-instance";
/// What the hook `init` overwrites the data with.
pub(in crate::workloads) const INITIAL_RECORD: &str = "empty";

fn command(mode: &str) -> Value {
    format!(r#"exec /usr/bin/python3 -I -S "$STORY_DIRECTORY/task.py" {mode} {START_SECONDS}"#).into()
}

pub(in crate::workloads) fn adapt_stack(file: &mut Value, shape: &Shape, backups: &Path) {
    let web = &mut file["services"]["web"];
    web["command"] = command("server");
    web["secrets"] = json!({ SECRET_VARIABLE: SECRET });

    let db = &mut file["services"]["db"];
    db["command"] = command("server");
    if !shape.db_has_volume {
        return;
    }
    db["backup"]["to"] = json!(backups);
    db["hooks"]["init"] = format!("echo {INITIAL_RECORD} >data/db").into();
    if shape.db_has_backup_hooks {
        db["hooks"]["backup"] =
            format!(r#"echo $SERVICE_INDEX >"$STORY_DIRECTORY/{BACKED_UP_INSTANCE}"; cat data/db"#).into();
        db["hooks"]["restore"] = "cat >data/db".into();
    }
}

pub(in crate::workloads) fn adapt_app(file: &mut Value, shape: &Shape) {
    file["cmd"] = command("server");
    if shape.apps_check_on_agent {
        file["healthChecks"][0]["command"]["value"] = "test -e serving".into();
    }
}

pub(in crate::workloads) fn adapt_job(file: &mut Value) {
    file["command"] = command("job");
}
