//! `mesos service up --build`: compiles the Rust programs that a stack file uploads.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use libprocess::os::blocking;
use mesos_client::failure::Failure;
use serde::Deserialize;

/// A line of Cargo's output.
#[derive(Deserialize)]
struct Artifact {
    executable: PathBuf,
}

/// A path of the form `…/target/[TRIPLE/]PROFILE/NAME`.
#[derive(Debug, PartialEq)]
struct Program<'a> {
    project: &'a str,
    triple: Option<&'a str>,
    name: &'a str,
}

impl Program<'_> {
    fn at(path: &str) -> Option<Program<'_>> {
        let (project, rest) =
            path.rsplit_once("target/").filter(|(project, _)| project.is_empty() || project.ends_with('/'))?;
        match Vec::from_iter(rest.split('/'))[..] {
            ["debug" | "release", name] => Some(Program { project, triple: None, name }),
            [triple, "debug" | "release", name] => Some(Program { project, triple: Some(triple), name }),
            _ => None,
        }
    }

    async fn build(&self, directory: &Path, profile: &str) -> Result<PathBuf, Failure> {
        let Program { project, triple, name } = *self;
        let mut cargo = Command::new("cargo");
        cargo.args([
            "build",
            "--workspace",
            "--message-format=json-render-diagnostics",
            "--profile",
            profile,
            "--bin",
            name,
        ]);
        cargo.args(triple.map(|triple| format!("--target={triple}")));
        let project = Path::new(".").join(directory).join(project);
        cargo.current_dir(&project).stderr(Stdio::inherit());
        let output = blocking::run(move || cargo.output()).await.map_err(|error| {
            Failure::new(format!("cannot run cargo in {}: {error}; install Rust, or leave out --build", project.display()))
        })?;
        let artifacts = output.stdout.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok());
        match artifacts.map(|Artifact { executable }| executable).find(|path| path.ends_with(name)) {
            Some(executable) if output.status.success() => Ok(executable),
            _ => Err(Failure::new(format!("cargo could not build {name}, so nothing was deployed"))),
        }
    }
}

/// `uploads` has the local file for each path in the stack file. Replaces those that Cargo builds.
pub(super) async fn run(directory: &Path, profile: &str, uploads: &mut BTreeMap<String, PathBuf>) -> Result<(), Failure> {
    if !uploads.keys().any(|path| Program::at(path).is_some()) {
        return Err(Failure::new("--build has nothing to build; list target/release/PROGRAM in a service's `upload`"));
    }
    for (path, file) in uploads {
        if let Some(program) = Program::at(path) {
            *file = program.build(directory, profile).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn finds_programs_in_target_directories(project in r"((\.\.|target|a)/){0,3}", triple in prop::option::of("[a-c-]{1,9}")) {
            let middle = triple.as_ref().map_or(String::new(), |triple| format!("{triple}/"));
            let path = format!("{project}target/{middle}release/ping");
            prop_assert_eq!(Program::at(&path), Some(Program { project: &project, triple: triple.as_deref(), name: "ping" }));
            prop_assert!(Program::at(&path.replace("target/", "my-target/")).is_none());
        }
    }
}
