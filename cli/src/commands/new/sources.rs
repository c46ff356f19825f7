//! Where a new crate's example and libraries come from.

use std::{fs, io, path::Path, process::Command};

use serde_json::json;
use tempfile::TempDir;

use super::libraries;
use crate::failure::Failure;

pub(super) enum Sources {
    /// Those in this program.
    Embedded,
    /// The absolute path of a checkout.
    Directory(String),
    Git {
        url: String,
        commit: String,
        clone: TempDir,
    },
}

impl Sources {
    pub(super) fn directory(path: &Path) -> Result<Sources, Failure> {
        let path = path.canonicalize().map_err(|error| not_found(path, &error))?;
        match path.to_str().filter(|path| !path.contains(char::is_control)) {
            Some(path) => Ok(Sources::Directory(path.to_owned())),
            None => Err(Failure::new(format!("Cargo cannot use the path {path:?}; move the sources, and set --source"))),
        }
    }

    pub(super) fn git(url: &str) -> Result<Sources, Failure> {
        if !url.contains("://") || url.contains(char::is_control) {
            return Err(Failure::new(format!(
                "Cargo cannot use the URL {url:?}; start it with https://, ssh:// or file://"
            )));
        }
        let clone = TempDir::new().map_err(|error| Failure::new(format!("cannot create a temporary directory: {error}")))?;
        let git = |arguments: &[&str]| match Command::new("git").args(arguments).current_dir(&clone).output() {
            Ok(output) if output.status.success() => Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned()),
            Ok(output) => {
                Err(Failure::new(format!("cannot clone {url}: {}", String::from_utf8_lossy(&output.stderr).trim())))
            }
            Err(error) => Err(Failure::new(format!("cannot run git: {error}; install it"))),
        };
        git(&["clone", "--quiet", "--depth=1", "--", url, "."])?;
        Ok(Sources::Git { url: url.to_owned(), commit: git(&["rev-parse", "HEAD"])?, clone })
    }

    pub(super) fn read(&self, file: &str) -> Result<String, Failure> {
        match self {
            Sources::Embedded => match mesos_sources::FILES.iter().find(|(path, _)| *path == file) {
                Some((_, text)) => Ok((*text).to_owned()),
                None => Err(Failure::new(
                    "this program was built without the sources of the libraries; name the repository of Mesos with --git URL, \
                     or a checkout with --source DIR",
                )),
            },
            Sources::Directory(directory) => {
                let path = Path::new(directory).join(file);
                fs::read_to_string(&path).map_err(|error| not_found(&path, &error))
            }
            Sources::Git { url, clone, .. } => fs::read_to_string(clone.path().join(file)).map_err(|error| {
                Failure::new(format!("cannot read {file} in {url}: {error}; set --git to the repository of Mesos"))
            }),
        }
    }

    /// Where a manifest finds a library. Without control characters, a JSON string is also a TOML string.
    pub(super) fn dependency(&self, directory: &str) -> String {
        match self {
            Sources::Embedded => format!("path = \"{}/{directory}\"", libraries::DIRECTORY),
            Sources::Directory(root) => format!("path = {}", json!(format!("{root}/{directory}"))),
            Sources::Git { url, commit, .. } => format!("git = {}, rev = {}", json!(url), json!(commit)),
        }
    }

    /// The last paragraph of a crate's README.
    pub(super) fn describe(&self) -> &'static str {
        match self {
            Sources::Embedded => {
                "The Mesos sources are in `third_party/mesos`. Commit them and `Cargo.lock`. `mesos new libraries` upgrades them to\n\
                 the release of your `mesos`.\n"
            }
            Sources::Directory(_) => {
                "`Cargo.toml` names the directory with the Mesos sources. Change those paths if you move it.\n"
            }
            Sources::Git { .. } => {
                "`Cargo.toml` names the repository with the Mesos sources. To upgrade, change each `rev`.\n"
            }
        }
    }
}

fn not_found(path: &Path, error: &io::Error) -> Failure {
    let fix = "clone the repository of Mesos, and set --source to that directory";
    Failure::new(format!("cannot find the Mesos sources: {}: {error}; {fix}", path.display()))
}
