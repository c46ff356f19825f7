//! Expands `keyed: true` into the file, check and hooks that control a node of `mesos_keyed`.

use mesos_framework::replicas::VOLUME_PATH;
pub(crate) use mesos_protocol::messages::task_nodes::keyed::MAX_INSTANCES;
use mesos_protocol::messages::task_nodes::keyed::{
    self, BACKUP_DATA, BACKUP_REQUEST_FILE, BACKUP_RESULT, CHECK_REQUEST_FILE, SETTINGS_FILE,
};

use super::{
    Check, Instances, Param, Service, Start, Text, Time, require,
    resolve::{freshness_check, node_check},
};

const DEFAULT_KILL_GRACE: Time = Time::secs(30);
/// A node shuts down within half of its grace period, and needs up to 8 s of that to hand its partitions over.
const MIN_KILL_GRACE: Time = Time::secs(20);

/// Of each partition.
pub(crate) const REPLICAS: u32 = 3;
const MEBIBYTE: f64 = (1 << 20) as f64;
/// The pages of a restored table are three quarters full.
const TABLE_BYTES_PER_BYTE: f64 = 1.5;

/// A frozen node is not ready after this many seconds.
const MAX_SILENCE_SECONDS: u32 = 8;
/// How long a node may take to begin the check of a backup.
const MAX_CHECK_WAIT_SECONDS: u32 = 60;

impl Service {
    /// The settings of instance 0, without its domain.
    pub(crate) fn keyed_settings(&self, instances: u32, revision: u64) -> keyed::Settings {
        let bytes = |mebibytes: f64| (mebibytes * 1024.0 * 1024.0) as u64;
        let memory_bytes = bytes(self.mem());
        let volume_bytes = bytes(self.volume.as_ref().map_or(0.0, Param::get));
        keyed::Settings {
            instance: 0,
            instances,
            domain: None,
            max_state_bytes: memory_bytes.min(volume_bytes) / 4,
            resources: Some(keyed::Resources { memory_bytes, volume_bytes }),
            revision: Some(revision),
        }
    }

    /// Instance 0 holds both the backup and its tables. It checks that too, but only after the old data is erased.
    pub(crate) fn check_keyed_restore(&self, backup_mebibytes: u64) -> Result<(), String> {
        let least = backup_mebibytes.saturating_mul(5).div_ceil(2);
        let volume = self.volume.as_ref().map_or(0.0, Param::get);
        require(!self.keyed || volume >= least as f64, || {
            format!(
                "needs a volume of at least {least} MiB, and about {} MiB to take new writes; raise `volume` in the stack file first",
                least.saturating_mul(2)
            )
        })
    }

    /// Each instance holds its parts of the backup, and the tables of its replicas. `sizes` has the bytes of each part.
    pub(crate) fn check_keyed_parts(&self, sizes: &[u64], instances: u32) -> Result<(), String> {
        let total = |sizes: &mut dyn Iterator<Item = &u64>| sizes.map(|bytes| *bytes as f64).sum::<f64>() / MEBIBYTE;
        let held_by = |index| total(&mut sizes.iter().skip(index).step_by(instances as usize));
        let held = (0..instances as usize).map(held_by).fold(0.0, f64::max);
        let replicated = total(&mut sizes.iter()) * f64::from(instances.min(REPLICAS)) / f64::from(instances);
        let least = (held + TABLE_BYTES_PER_BYTE * replicated).ceil();
        require(self.volume.as_ref().map_or(0.0, Param::get) >= least, || {
            format!(
                "needs a volume of at least {least} MiB on {instances} instances; raise `volume` or `instances` in the stack file first"
            )
        })
    }

    /// The templates that it adds get the node's settings, as JSON text, from `keyed_settings`.
    pub(super) fn expand_keyed(&mut self) -> Result<(), String> {
        self.refuse_replaced_members()?;
        self.actors = true;
        self.stateful = true;
        self.kill_grace.get_or_insert(DEFAULT_KILL_GRACE);
        self.placement.one_per_agent.get_or_insert(Param::Value(true));
        if self.placement.spread.is_empty() {
            self.placement.spread.push("@zone".to_owned());
        }
        self.backup.get_or_insert_default();
        self.files.insert(SETTINGS_FILE.to_owned(), Text("{{ keyed_settings }}".to_owned()));

        let check = format!("{} && {}", node_check(), freshness_check(keyed::READY_FILE, MAX_SILENCE_SECONDS));
        self.ready = Some(Check { command: Some(Text(check)), ..Check::default() });
        // The node polls its settings, so the hook only has to prevent a restart.
        self.hooks.reload.get_or_insert(Text("true".to_owned()));
        self.hooks.leave = Some(leave_hook());
        self.hooks.backup = Some(backup_hook());
        self.hooks.restore = Some(restore_hook());
        Ok(())
    }

    fn refuse_replaced_members(&self) -> Result<(), String> {
        let members = [
            ("ready", self.ready.is_some()),
            ("hooks.leave", self.hooks.leave.is_some()),
            ("hooks.backup", self.hooks.backup.is_some()),
            ("hooks.restore", self.hooks.restore.is_some()),
            (&format!("files.{SETTINGS_FILE}"), self.files.contains_key(SETTINGS_FILE)),
        ];
        for (member, is_set) in members {
            require(!is_set, || format!("{member}: keyed: true provides this member; remove yours"))?;
        }
        Ok(())
    }

    pub(super) fn validate_keyed(&self) -> Result<(), String> {
        require(self.command.is_some(), || "command: a keyed service needs a command, such as `exec ./bank`")?;
        require(self.volume.is_some(), || "volume: a keyed service stores its replicas in a volume; add `volume: 1024`")?;
        require(matches!(self.instances.get(), Instances::Count(1..=MAX_INSTANCES)), || {
            format!("instances: a keyed service has 1 to {MAX_INSTANCES} instances; 3 survive the loss of one")
        })?;
        let max_unavailable = self.max_unavailable.as_ref().map_or(1, Param::get);
        for (member, count) in [("max_unavailable", max_unavailable), ("update.batch", self.update.batch)] {
            require(count <= 1, || {
                format!("{member}: two stopped instances of a keyed service can cost a partition its majority; set it to 1")
            })?;
        }
        require(
            self.start == Start::Together,
            || "start: no instance of a new keyed service is ready until all run; remove `start: ordered`",
        )?;
        require(self.kill_grace() >= MIN_KILL_GRACE.0, || {
            let least = String::from(MIN_KILL_GRACE);
            format!("kill_grace: a keyed instance hands its partitions over before it stops; set at least {least}")
        })
    }
}

/// A leaving instance is not reloaded, so this writes the settings itself.
fn leave_hook() -> Text {
    let left = keyed::LEFT_FILE;
    Text(format!(
        "printf %s {{{{ keyed_settings }}}} >{SETTINGS_FILE}.new
mv -f {SETTINGS_FILE}.new {SETTINGS_FILE}
until test -e {left}; do sleep 1; done"
    ))
}

/// Each run has its own directory, because the node may still be writing the backup of a cancelled run.
const MAKE_DIRECTORY: &str = r#"rm -rf .keyed-backup.*
directory=$(mktemp -d .keyed-backup.XXXXXX)
trap 'rm -rf "$directory"' EXIT"#;

/// `rest` follows the request's first line, and needs no quoting.
fn send_request(file: &str, rest: &str) -> String {
    format!("echo \"$directory{rest}\" >{file}.new\nmv -f {file}.new {file}")
}

fn await_result() -> String {
    format!(
        r#"until test -e "$directory/{BACKUP_RESULT}"; do sleep 1; done
if test -s "$directory/{BACKUP_RESULT}"; then
    cat "$directory/{BACKUP_RESULT}" >&2
    exit 1
fi"#
    )
}

fn backup_hook() -> Text {
    Text(backup_script(""))
}

/// Like the hook `backup`, for one part of the backup with this id.
pub(crate) fn part_script(id: &str, part: u32, parts: usize) -> String {
    backup_script(&format!("\n{part} {parts} {id}"))
}

fn backup_script(request: &str) -> String {
    let pack = format!(r#"tar -C "$directory/{BACKUP_DATA}" -cf - ."#);
    [MAKE_DIRECTORY, &send_request(BACKUP_REQUEST_FILE, request), &await_result(), &pack].join("\n")
}

/// Reads a backup from its standard input, and fails if the running program could not restore it.
pub(crate) fn check_script() -> String {
    let unpack = format!(
        r#"mkdir "$directory/{BACKUP_DATA}"
tar -C "$directory/{BACKUP_DATA}" -xof -"#
    );
    let await_node = format!(
        r#"waited=0
while test -e {CHECK_REQUEST_FILE}; do
    waited=$((waited + 1))
    if test $waited -gt {MAX_CHECK_WAIT_SECONDS}; then
        echo 'the program does not answer; restart the instance, and try again' >&2
        exit 1
    fi
    sleep 1
done"#
    );
    [MAKE_DIRECTORY, &unpack, &send_request(CHECK_REQUEST_FILE, ""), &await_node, &await_result()].join("\n")
}

fn restore_hook() -> Text {
    Text(format!("mkdir {VOLUME_PATH}/{}\n{}", keyed::DIRECTORY, unpack_script()))
}

/// Adds a part of a backup to those that the volume has.
pub(crate) fn unpack_script() -> String {
    format!("tar -C {VOLUME_PATH}/{} -xof -", keyed::DIRECTORY)
}
