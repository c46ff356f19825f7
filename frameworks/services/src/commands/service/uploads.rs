//! Reads the paths that the services of a stack file upload.

use std::{
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use libprocess::collections::Collect;
use mesos_client::{
    failure::Failure,
    plan::{ConsentFlags, Effect, Plan},
    upload::{self, LocalFile},
};

use super::{build, client::Client, platform};
use crate::model::{StackFile, UpRequest};

/// Adds the checksums to the request, and returns the files to send. `file` is where the stack was read.
pub(super) async fn attach(
    client: &Client,
    file: &Path,
    stack: &StackFile,
    build_profile: Option<&str>,
    consent: ConsentFlags,
    request: &mut UpRequest,
) -> Result<Vec<LocalFile>, Failure> {
    let directory = file.parent().unwrap_or(Path::new(""));
    let mut paths = stack.upload_paths().iter().map(|path| (path.clone(), directory.join(path))).collect_map();
    // A dry run sends no file.
    if !request.dry_run {
        let project = Project::around(directory, std::env::home_dir())?;
        consent.require(&project.private_uploads(paths.values()))?;
    }
    if let Some(profile) = build_profile {
        build::run(directory, profile, &mut paths).await?;
    } else if let Some((name, _)) = paths.iter().find(|(name, path)| name.starts_with("target/") && !path.exists())
        && directory.join("Cargo.toml").exists()
    {
        return Err(Failure::new(format!(
            "cannot upload {name}: it does not exist; build it first, or use `mesos service up` with --build"
        )));
    }
    let local = upload::read(paths.values().cloned().collect()).await?;
    for service in stack.services.values() {
        for path in &service.upload {
            platform::check(client.cluster(), service, &paths[path]).await?;
        }
    }
    request.uploads = paths.into_keys().zip(local.iter().map(|file| file.upload.clone())).collect_map();
    Ok(local)
}

/// The files that belong to a stack file. Someone else may have written that, so it uploads the user's other private files
/// only with consent. Paths here have no symbolic links.
struct Project {
    /// The Git work tree that has the stack file, or else the file's directory.
    root: PathBuf,
    /// The user's home directory, if it is within `root`.
    home: Option<PathBuf>,
}

impl Project {
    fn around(directory: &Path, home: Option<PathBuf>) -> Result<Project, Failure> {
        let directory = Path::new(".").join(directory);
        let directory = directory.canonicalize().map_err(|error| {
            Failure::new(format!("cannot resolve {}: {error}; move the stack file elsewhere", directory.display()))
        })?;
        let home = home.and_then(|home| home.canonicalize().ok());
        let has_home = |path: &Path| home.as_ref().is_some_and(|home| home.starts_with(path));
        // A repository of the whole home directory is not a project.
        let work_tree = directory.ancestors().find(|path| path.join(".git").exists() && !has_home(path));
        let root = work_tree.unwrap_or(&directory).to_owned();
        let home = home.filter(|home| home.starts_with(&root));
        Ok(Project { root, home })
    }

    fn contains(&self, path: &Path) -> bool {
        if let Some(home) = &self.home {
            // A stack file may lie in the home directory, but that has keys and logins in its hidden entries.
            let is_hidden = path.strip_prefix(home).is_ok_and(|rest| rest.to_string_lossy().starts_with('.'));
            if is_hidden || home.starts_with(path) {
                return false;
            }
        }
        path.starts_with(&self.root)
    }

    /// An effect for each path that needs consent. A missing path is left to the code that reads it.
    fn private_uploads<'a>(&self, paths: impl Iterator<Item = &'a PathBuf>) -> Plan {
        let resolved = paths.filter_map(|path| path.canonicalize().ok());
        let private = resolved.filter(|path| !self.contains(path) && !is_public_file(path));
        private.map(|path| Effect::from(format!("upload {}, which is outside the project", path.display()))).collect()
    }
}

/// Whether every user of this machine can read it. A directory never counts, since it may hold private files.
fn is_public_file(path: &Path) -> bool {
    let has_mode = |path: &Path, bits: u32| path.metadata().is_ok_and(|found| found.permissions().mode() & bits != 0);
    path.is_file() && has_mode(path, 0o004) && path.ancestors().skip(1).all(|parent| has_mode(parent, 0o001))
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink};

    use super::*;

    #[test]
    fn private_files_outside_the_project_need_consent() {
        let temporary = tempfile::tempdir().unwrap();
        let home = temporary.path();
        fs::set_permissions(home, fs::Permissions::from_mode(0o700)).unwrap();
        for directory in [".git", ".ssh", "downloads", "shop/.git", "shop/deploy"] {
            fs::create_dir_all(home.join(directory)).unwrap();
        }
        for file in [".ssh/key", "notes", "shop/app", "shop/.env"] {
            fs::write(home.join(file), "content").unwrap();
        }
        symlink(home.join(".ssh/key"), home.join("shop/link")).unwrap();
        for (directory, upload, needs_consent) in [
            ("shop", "app", false),
            ("shop", ".env", false),
            ("shop", ".", false),
            ("shop/deploy", "../app", false),
            ("shop", "/bin/sh", false),
            ("shop", "link", true),
            ("shop", "../.ssh", true),
            ("downloads", "../notes", true),
            (".", "notes", false),
            (".", ".ssh/key", true),
            (".", ".", true),
        ] {
            let directory = home.join(directory);
            let project = Project::around(&directory, Some(home.to_owned())).unwrap();
            let plan = project.private_uploads([directory.join(upload)].iter());
            let asks = plan.effects().iter().any(|effect| effect.consent().is_some());
            assert_eq!(asks, needs_consent, "{upload} in {}", directory.display());
        }
    }
}
