//! Tells the files of apps, jobs and stacks apart.

use std::path::Path;

use serde_json::Value;

use super::definition::parse;
use crate::failure::Failure;

/// What a file defines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    App,
    Job,
    Stack,
}

impl Kind {
    pub const ALL: [Kind; 3] = [Kind::App, Kind::Job, Kind::Stack];

    /// Its noun, which is also the word before `deploy`.
    pub fn command(self) -> &'static str {
        match self {
            Kind::App => "app",
            Kind::Job => "job",
            Kind::Stack => "stack",
        }
    }

    /// Whether the definition has the members that this kind requires.
    fn fits(self, definition: &Value) -> bool {
        let has = |member: &str| !definition[member].is_null();
        match self {
            Kind::App => definition.is_array() || ["id", "app", "apps"].into_iter().any(has),
            Kind::Job => has("name") && ["command", "container", "executor", "schedule", "parents"].into_iter().any(has),
            Kind::Stack => has("services"),
        }
    }

    /// The one kind that a file can be.
    pub fn of(file: &Path, text: &str) -> Result<Kind, String> {
        let definition = parse(file, text)?;
        match Vec::from_iter(Kind::ALL.into_iter().filter(|kind| kind.fits(&definition)))[..] {
            [kind] => Ok(kind),
            [] => Err("expected an app (with `id`), a job (with `name` and `command`) or a stack (with `services`)".into()),
            [first, second, ..] => Err(format!(
                "it has members of several kinds; use `mesos {} deploy` or `mesos {} deploy`",
                first.command(),
                second.command()
            )),
        }
    }

    /// Refuses a file that is clearly of another kind.
    pub fn check(self, file: &Path, text: &str) -> Result<(), Failure> {
        match Kind::of(file, text) {
            Ok(other) if other != self => {
                let file = file.display();
                let right = other.command();
                Err(Failure::new(format!("{file} defines no {}; run `mesos {right} deploy {file}`", self.command())))
            }
            _ => Ok(()),
        }
    }
}
