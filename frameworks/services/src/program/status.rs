//! The progress of installations, and the source and version that an instance runs. Nothing here is stored.

use std::collections::BTreeMap;

use mesos_framework::prelude::*;

use super::Program;
use crate::{model::ProgramView, stack::Text};

/// The last progress report of each task whose program is being installed.
#[derive(Default)]
pub(crate) struct Installations(BTreeMap<TaskId, String>);

impl Installations {
    pub(crate) fn on_status(&mut self, status: &TaskStatus) {
        if status.state != TaskState::Staging {
            self.0.remove(&status.task_id);
        } else if let (None, Some(message)) = (status.reason, &status.message) {
            self.0.insert(status.task_id.clone(), format!("{message:.300}"));
        }
    }

    pub(crate) fn progress(&self, task: &TaskId) -> Option<String> {
        self.0.get(task).cloned()
    }
}

/// A script that prints the source and the version in one line, if only the instance knows one of them.
pub(super) fn probe(program: &Program) -> Option<Text> {
    let own = &program.version_command;
    if own.is_empty() && !program.installs() {
        return None;
    }
    Some(Text(format!("printf '%s ' \"${{SERVICE_SOURCE:-host}}\"\n(:\n{own}\n) 2>&1 | grep . | tail -n 1\n")))
}

impl Program {
    /// `probed` is what its probe has printed.
    pub(crate) fn view(&self, probed: Option<&str>) -> Option<ProgramView> {
        let (source, version) = match probed {
            Some(line) => line.split_once(' ').unwrap_or((line, "")),
            None if self.probe.is_none() && !self.needs.is_empty() => ("host", ""),
            None => (self.explicit_source()?, ""),
        };
        let source = self.explicit_source().unwrap_or(source);
        let origin = match source {
            "installed" => self.request().summary().to_owned(),
            "image" => self.image.clone(),
            "url" => format!("sha256:{:.12}", self.sha256),
            "path" => self.path.clone(),
            _ => "PATH".to_owned(),
        };
        Some(ProgramView { source: source.to_owned(), origin, version: version.to_owned() })
    }
}
