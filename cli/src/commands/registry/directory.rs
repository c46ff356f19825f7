//! Chooses the work directory for `mesos registry restore` and `recover`.

use std::path::{Path, PathBuf};

use clap::Args;

use crate::{config::ConfigFlags, failure::Failure, setup};

#[derive(Args, Debug)]
pub(crate) struct DirectoryFlags {
    /// The master's work directory [default: the one that this host's master is configured with].
    #[arg(long = "work_dir", env = "MESOS_WORK_DIR", value_name = "DIR")]
    work_dir: Option<PathBuf>,
    /// Accept a directory that this host's master does not read, as for a rehearsal.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    config: ConfigFlags,
}

impl DirectoryFlags {
    pub(super) fn for_reading(&self) -> Result<PathBuf, Failure> {
        if let Some(work_dir) = &self.work_dir {
            return Ok(work_dir.clone());
        }
        let settings = setup::master_settings(&self.config.config_root).map_err(Failure::new)?;
        let configured = settings.get("work_dir").map(PathBuf::from);
        configured.ok_or_else(|| Failure::new("no master is configured on this host; set --work_dir"))
    }

    /// Refuses a directory that the master will not read, because it would then start without the state.
    pub(super) fn for_next_start(&self) -> Result<PathBuf, Failure> {
        let work_dir = self.for_reading()?;
        let settings = setup::master_settings(&self.config.config_root).unwrap_or_else(|why| {
            eprintln!("warning: cannot check which directory this host's master reads: {why}");
            Default::default()
        });
        let Some(configured) = settings.get("work_dir").map(Path::new) else { return Ok(work_dir) };
        let (own, given) = (resolved(configured), resolved(&work_dir));
        if own == given {
            return Ok(work_dir);
        }
        let mismatch = format!("this host's master reads {}, not {}", configured.display(), work_dir.display());
        // A master that was set up by hand may get another directory on its command line.
        if !self.force && (settings.contains_key("https_authority") || own.starts_with(&given)) {
            return Err(Failure::new(format!(
                "{mismatch}; leave out --work_dir, or add --force if it is for another master"
            )));
        }
        eprintln!("warning: {mismatch}; start it with --work_dir={}", work_dir.display());
        Ok(work_dir)
    }
}

/// The absolute path, with the symbolic links resolved as far as it exists.
fn resolved(path: &Path) -> PathBuf {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let resolve = |ancestor: &Path| Some(ancestor.canonicalize().ok()?.join(absolute.strip_prefix(ancestor).ok()?));
    absolute.ancestors().find_map(resolve).unwrap_or_else(|| absolute.clone())
}
