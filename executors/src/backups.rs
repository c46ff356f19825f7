//! The steps of a service's backups and restores that run beside its instances. The command executor runs them on
//! [request](crate::command::requests), so they have the task's user and files, and need no tool in its image.
//!
//! | Key | Content |
//! |---|---|
//! | `index/NAME.started` | The stack's id, until the backup is complete |
//! | `index/NAME.json` | The [`Manifest`]. A backup exists once this does. |
//! | `NAME/PART/…` | The output of one script; see `backups/parts.rs` |

mod parts;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::Path,
    sync::Arc,
};

use libprocess::{Node, collections::Collect, os::blocking};
use mesos_download::objects::{Keys, S3, SettingNames, Store, Target, parse_location};
use serde::{Deserialize, Serialize};

use self::parts::Part;
use crate::{runner::TaskCommand, session::variable};

/// The task's variable with the endpoint and the keys for S3.
pub const SECRET_VARIABLE: &str = "SERVICE_BACKUP_SECRET";
pub const FORMAT: u32 = 1;
/// A restore loads the new data into this directory of the volume, and only then replaces the old data with it.
pub const STAGING_DIRECTORY: &str = ".mesos-restore";

const INDEX: &str = "index";
const MAX_INDEX_ENTRIES: usize = 100_000;
/// How many recent manifests a restore without a name compares. Each takes a request, and the stage has two minutes.
const MAX_COMPARED_MANIFESTS: usize = 500;
const NAMES: SettingNames =
    SettingNames { endpoint: "the endpoint in the backups' secret", keys_and_region: "the secret's keys and region" };

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Transfer {
    /// An absolute directory, or `s3://BUCKET/PREFIX`.
    pub location: String,
    /// `STACK.SERVICE-TIME`. [`Action::Describe`] also takes an empty one.
    pub backup: String,
    pub action: Action,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Marks the backup as started.
    Begin { stack_id: String },
    /// Looks for that mark, to tell whether this host has the same directory.
    Find,
    /// Stores a script's standard output.
    Save { part: u32, script: String },
    /// Completes the backup. Then it removes the service's failed ones, and its scheduled ones beyond `keep`, unless that is 0.
    Commit { manifest: Manifest, keep: u32 },
    /// Replies with the manifest. Without a name, it takes the newest backup of this service, and fails if another stack
    /// with the same name has left backups of other data.
    Describe { service: String },
    /// Compares a part with its checksum.
    Verify { part: u32 },
    /// Runs a script with a part as its standard input.
    Load { part: u32, script: String },
    /// Does nothing, and so only ends the transfer in progress.
    Cancel,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Manifest {
    pub format: u32,
    pub name: String,
    pub stack_id: String,
    /// What the service's templates saw as `stack.id`.
    pub data_id: String,
    pub package: Option<String>,
    /// The options that name a version of the program.
    pub versions: BTreeMap<String, String>,
    /// Each part is a tar archive of one volume. Otherwise the only part is the output of a hook.
    pub has_volumes: bool,
    pub is_scheduled: bool,
    /// The bytes of each part. [`Action::Commit`] fills them in.
    pub sizes: Vec<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Secret {
    endpoint: String,
    region: Option<String>,
    access_key_id: String,
    secret_access_key: String,
    session_token: Option<String>,
}

fn service_of(backup: &str) -> &str {
    backup.rsplit_once('-').map_or(backup, |(service, _)| service)
}

/// Blocks, for as long as a network file system hangs.
fn target(location: &str, secret: &str) -> Result<Target, String> {
    let Some(bucket) = location.strip_prefix("s3://") else {
        // It is not created, because it may be on a file system that is not mounted.
        if !Path::new(location).is_dir() {
            return Err("the instance sees no such directory; create or mount it on all agents, or use S3".to_owned());
        }
        return Ok(Target::Directory(location.into()));
    };
    let text = secret.trim_start_matches('\u{feff}');
    // The parser's message could quote the secret.
    let secret: Secret = serde_json::from_str(text).map_err(|_| {
        "the backups' secret must be JSON with endpoint, access_key_id, secret_access_key and optionally region and \
         session_token; correct it, and restart the service"
    })?;
    let keys = Keys {
        access_key_id: secret.access_key_id,
        secret_access_key: secret.secret_access_key,
        session_token: secret.session_token,
    };
    let s3 = S3::new(parse_location(bucket)?, &secret.endpoint, secret.region, &NAMES, move || Ok(keys.clone()))?;
    Ok(Target::S3(Arc::new(s3)))
}

impl Transfer {
    /// Returns the reply's output.
    pub(crate) async fn run(self, node: Node, task: TaskCommand) -> io::Result<String> {
        let secret = variable(&task.environment, SECRET_VARIABLE).unwrap_or_default().to_owned();
        let target = blocking::run(move || target(&self.location, &secret).map_err(io::Error::other)).await?;
        let store = Store::with_retries(target, node);
        let backup = &self.backup;
        let mark = format!("{backup}.started");
        let part_at = |number| Part::new(&store, backup, number);
        match self.action {
            Action::Begin { stack_id } => {
                if list(&store, ".json").await?.contains(backup) {
                    return Err(io::Error::other(format!("{backup} exists; try again")));
                }
                store.put(INDEX, &mark, stack_id.into_bytes()).await.map_err(advise_on_permission)?;
            }
            Action::Find => {
                store.get(INDEX, &mark).await.map_err(|error| match error.kind() {
                    io::ErrorKind::NotFound => {
                        io::Error::other("the agents do not share this directory; mount one on all of them, or use S3")
                    }
                    _ => error,
                })?;
            }
            Action::Save { part, script } => part_at(part).save(&script, task).await?,
            Action::Commit { mut manifest, keep } => {
                for (number, size) in (0..).zip(&mut manifest.sizes) {
                    *size = part_at(number).summary().await?.bytes;
                }
                store.put(INDEX, &format!("{backup}.json"), serde_json::to_vec_pretty(&manifest)?).await?;
                prune(&store, &manifest, keep).await.map_err(|error| {
                    io::Error::other(format!("{backup} is complete, but older backups could not be removed: {error}"))
                })?;
                return Ok(serde_json::to_string(&manifest)?);
            }
            Action::Describe { service } => {
                let names = list(&store, ".json").await.map_err(advise_on_permission)?;
                let name = choose(&names, backup, &service).map_err(io::Error::other)?;
                let manifest = read_manifest(&store, name).await.map_err(advise_on_permission)?;
                if backup.is_empty() {
                    check_only_data_set(&store, &names, &manifest).await?;
                }
                return Ok(serde_json::to_string(&manifest)?);
            }
            Action::Verify { part } => part_at(part).verify().await?,
            Action::Load { part, script } => part_at(part).load(&script, task).await?,
            Action::Cancel => {}
        }
        Ok(String::new())
    }
}

fn advise_on_permission(error: io::Error) -> io::Error {
    if error.kind() != io::ErrorKind::PermissionDenied {
        return error;
    }
    io::Error::other(format!("{error}; give the directory and its files to the stack's Unix user"))
}

/// The backups that have an entry with this ending in the index. Those of one service are in the order of their times.
async fn list(store: &Store, ending: &str) -> io::Result<Vec<String>> {
    let entries = store.list(INDEX, MAX_INDEX_ENTRIES).await?;
    if entries.len() == MAX_INDEX_ENTRIES {
        return Err(io::Error::other(format!("a location holds fewer than {MAX_INDEX_ENTRIES} backups; remove some")));
    }
    Ok(entries.iter().filter_map(|(name, _)| name.strip_suffix(ending)).map(str::to_owned).collect())
}

fn choose<'a>(names: &'a [String], wanted: &str, service: &str) -> Result<&'a str, String> {
    let newest = names.iter().map(|name| (service_of(name), name.as_str())).collect_map();
    let found = if wanted.is_empty() {
        newest.get(service).copied()
    } else {
        names.iter().map(String::as_str).find(|name| *name == wanted)
    };
    // Services with this one's name in other stacks come first.
    let mut examples = Vec::from_iter(newest);
    examples.sort_by_key(|(other, _)| other.rsplit('.').next() != service.rsplit('.').next());
    let examples = Vec::from_iter(examples.into_iter().map(|(_, name)| name).take(5)).join(", ");
    match found {
        Some(name) => Ok(name),
        None if names.is_empty() => Err("there is no complete backup; name the location that `backup` was given".to_owned()),
        None if wanted.is_empty() => {
            Err(format!("{service} has no backup there; to use another service's, name it with --backup: {examples}"))
        }
        None => Err(format!("there is no backup {wanted}; the newest are: {examples}")),
    }
}

/// Fails if `newest` may not be what a restore without a name means. A stack that was installed again starts empty, and its
/// backups must not hide those of the stack that had the name before.
async fn check_only_data_set(store: &Store, names: &[String], newest: &Manifest) -> io::Result<()> {
    let service = service_of(&newest.name);
    let mut older = Vec::from_iter(names.iter().rev().filter(|name| service_of(name) == service && **name != newest.name));
    if older.len() > MAX_COMPARED_MANIFESTS {
        // The oldest stays, since it belongs to an earlier stack if any does.
        let oldest = older.len() - 1;
        older.drain(MAX_COMPARED_MANIFESTS..oldest);
    }
    for name in older {
        let other = match read_manifest(store, name).await {
            Ok(manifest) => manifest,
            // It was pruned meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => {
                return Err(io::Error::other(format!(
                    "cannot tell which stack has made {name}: {error}; name a backup with --backup, such as the newest, {}",
                    newest.name
                )));
            }
        };
        // A stack whose volumes were restored from another's has that stack's `data_id`.
        if other.stack_id != newest.stack_id && other.data_id != newest.data_id {
            return Err(io::Error::other(format!(
                "{service} has backups from several stacks of that name; choose one with --backup: {} is the newest, and \
                 {name} is from an earlier stack",
                newest.name
            )));
        }
    }
    Ok(())
}

async fn read_manifest(store: &Store, name: &str) -> io::Result<Manifest> {
    let damaged = |error| io::Error::other(format!("the manifest of {name} is damaged: {error}; use another backup"));
    let value: serde_json::Value =
        serde_json::from_slice(&store.get(INDEX, &format!("{name}.json")).await?).map_err(damaged)?;
    if value["format"] != FORMAT {
        return Err(io::Error::other(format!("{name} has format {}, which needs a newer agent", value["format"])));
    }
    Ok(Manifest { name: name.to_owned(), ..serde_json::from_value(value).map_err(damaged)? })
}

/// Another stack with the same name has another id, so one that was installed again never removes what it has yet to restore.
async fn prune(store: &Store, newest: &Manifest, keep: u32) -> io::Result<()> {
    let is_of_service = |name: &&String| service_of(name) == service_of(&newest.name);
    let complete = list(store, ".json").await?;
    let mut kept = BTreeSet::from_iter(&complete);
    if keep > 0 && newest.is_scheduled {
        let mut count = 1;
        for name in complete.iter().rev().filter(is_of_service).filter(|name| **name != newest.name) {
            let Ok(manifest) = read_manifest(store, name).await else { continue };
            if !manifest.is_scheduled || manifest.stack_id != newest.stack_id {
                continue;
            }
            count += 1;
            if count > keep {
                // With the mark, a later run finishes the removal if this one is interrupted.
                store.put(INDEX, &format!("{name}.started"), manifest.stack_id.into_bytes()).await?;
                store.remove(INDEX, &format!("{name}.json")).await?;
                kept.remove(name);
            }
        }
    }
    for name in list(store, ".started").await?.iter().filter(is_of_service) {
        let mark = format!("{name}.started");
        if store.get(INDEX, &mark).await? == newest.stack_id.as_bytes() {
            if !kept.contains(name) {
                store.remove_all(name).await?;
            }
            store.remove(INDEX, &mark).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::choose;

    #[test]
    fn default_backup_is_never_a_guess_between_stacks() {
        let names = ["a.node-1", "a.node-2", "b.node-3", "c.member-1"].map(str::to_owned);
        assert_eq!(choose(&names, "", "a.node"), Ok("a.node-2"));
        assert!(choose(&names, "", "new.member").unwrap_err().ends_with("--backup: c.member-1, a.node-2, b.node-3"));
        assert!(choose(&names[..2], "", "new.node").unwrap_err().ends_with("--backup: a.node-2"));
        assert_eq!(choose(&names, "a.node-1", "new.node"), Ok("a.node-1"));
    }
}
