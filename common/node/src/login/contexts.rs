//! The user's saved logins, in `~/.config/mesos/contexts.json`.

use std::{
    fs::{DirBuilder, File},
    io::{self, Read},
    os::unix::fs::{DirBuilderExt, PermissionsExt},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use libprocess::{
    Role,
    identity::{ClusterAuthority, JoinToken},
    os::{Durability, FileAccess},
};
use mesos_detector::Detector;
use serde::{Deserialize, Serialize};

use super::Trusted;

const VERSION: u32 = 1;
const NAME_MAX: usize = 255;

/// In place of a context's name, selects none.
pub const NO_CONTEXT: &str = "none";

/// A login to one cluster. It never holds the password.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Context {
    /// Unique in the file.
    pub name: String,
    /// As `host:port` or a URL: the addresses given to `mesos login`, then the members that the cluster reported.
    pub masters: Vec<String>,
    /// Verifies the masters.
    #[serde(with = "as_text")]
    pub authority: ClusterAuthority,
    /// The user's name.
    pub user: String,
    /// `None` after a logout.
    pub tokens: Option<Tokens>,
    /// The certificate of the cluster's HTTPS authority, as PEM.
    pub https_ca: Option<String>,
}

/// A token grants one role.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Tokens {
    /// For commands.
    #[serde(with = "as_text")]
    pub operator: JoinToken,
    /// For framework programs.
    #[serde(with = "as_text")]
    pub framework: JoinToken,
}

/// The contents of the file.
#[derive(Debug, Serialize, Deserialize)]
pub struct Contexts {
    version: u32,
    current: Option<String>,
    contexts: Vec<Context>,
}

mod as_text {
    use std::{fmt::Display, str::FromStr};

    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(super) fn serialize<S: Serializer>(value: &impl Display, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(value)
    }

    pub(super) fn deserialize<'de, T: FromStr, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(|_| D::Error::custom("malformed authority or token"))
    }
}

/// Checks the name of a new context.
///
/// # Errors
/// It is empty, too long or reserved, or has a character that a shell or a terminal would interpret.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.@:[]".contains(c);
    if (1..=NAME_MAX).contains(&name.len()) && name.chars().all(is_allowed) && !name.starts_with('-') && name != NO_CONTEXT {
        return Ok(());
    }
    Err(format!(
        "{name:?} cannot name a context; set --context to 1 to {NAME_MAX} ASCII letters, digits or characters from -_.@:[], \
         other than `{NO_CONTEXT}`"
    ))
}

#[allow(clippy::disallowed_methods, reason = "a context is read before the node and its clock exist")]
fn now() -> Duration {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

impl Context {
    /// Its authority.
    pub fn trusted(&self) -> Trusted {
        Trusted { authority: self.authority, source: format!("the context {}", self.name) }
    }

    /// Whether it has tokens that have not expired. They may have been revoked.
    pub fn is_logged_in(&self) -> bool {
        self.token(Role::Operator).is_ok()
    }

    /// A warning, if the login ends within three days of `now`.
    pub fn expiry_warning(&self, now: Duration) -> Option<String> {
        let hours = self.tokens.as_ref()?.operator.expires().checked_sub(now)?.as_secs().div_ceil(3600);
        (hours <= 72).then(|| self.needs_login(&format!("ends within {hours} h")))
    }

    pub(super) fn token(&self, role: Role) -> Result<JoinToken, String> {
        self.token_at(role, now())
    }

    fn token_at(&self, role: Role, now: Duration) -> Result<JoinToken, String> {
        let tokens = self.tokens.as_ref().ok_or_else(|| self.needs_login("ended with `mesos logout`"))?;
        let token = if role == Role::Framework { &tokens.framework } else { &tokens.operator };
        if token.expires() <= now {
            return Err(self.needs_login("has expired"));
        }
        Ok(token.clone())
    }

    pub(super) fn needs_login(&self, cause: &str) -> String {
        let Context { name, user, .. } = self;
        format!("the login of {user} in the context {name} {cause}; run `mesos login --context {name}`")
    }

    /// Takes over the cluster's current list of masters, and returns whether one was new. What the user has typed stays: the first
    /// entry, names and URLs.
    pub fn follow(&mut self, mut members: Vec<String>) -> bool {
        let is_address = |master: &String| master.parse::<std::net::SocketAddr>().is_ok();
        if self.masters.iter().any(|master| master.contains("://")) {
            // Private names would delay each command outside the cluster's network.
            members.retain(is_address);
        }
        let new = Vec::from_iter(members.iter().filter(|member| !self.masters.contains(member)).cloned());
        if new.is_empty() {
            return false;
        }
        let first = self.masters.first().cloned();
        self.masters.retain(|master| !is_address(master) || members.contains(master) || Some(master) == first.as_ref());
        self.masters.extend(new);
        true
    }

    fn has_any(&self, spellings: &[String]) -> bool {
        self.masters.iter().any(|master| spellings.contains(master))
    }
}

/// The entries of a value of `--master`, and their addresses. The names in contexts are not resolved, because the resolver
/// of one unreachable cluster would delay the commands for all others.
fn spellings(masters: &str) -> Vec<String> {
    let Ok(detector) = Detector::new(masters) else { return Vec::new() };
    let addresses = detector.addresses().unwrap_or_default();
    detector.to_string().split(',').map(str::to_owned).chain(addresses.iter().map(ToString::to_string)).collect()
}

fn path() -> Option<PathBuf> {
    let directory = |variable| std::env::var_os(variable).map(PathBuf::from).filter(|path| path.is_absolute());
    let config = directory("XDG_CONFIG_HOME").or_else(|| Some(directory("HOME")?.join(".config")))?;
    Some(config.join("mesos/contexts.json"))
}

impl Default for Contexts {
    fn default() -> Contexts {
        Contexts { version: VERSION, current: None, contexts: Vec::new() }
    }
}

impl Contexts {
    /// Reads this user's contexts.
    ///
    /// # Errors
    /// The file is malformed, of a newer release, or open to other users.
    pub fn load() -> Result<Contexts, String> {
        path().map_or_else(|| Ok(Contexts::default()), |path| Contexts::read(&path))
    }

    /// Changes this user's contexts. Concurrent changes are applied one after the other.
    ///
    /// # Errors
    /// `change` fails, or the file cannot be read or written.
    pub fn edit<T>(change: impl FnOnce(&mut Contexts) -> Result<T, String>) -> Result<T, String> {
        Contexts::edit_at(&path().ok_or("cannot store contexts; set HOME or XDG_CONFIG_HOME")?, change)
    }

    fn read(path: &Path) -> Result<Contexts, String> {
        // Also false if HOME is another user's, as after `su`.
        if !path.exists() {
            return Ok(Contexts::default());
        }
        let failed = |why: String| format!("cannot use {}: {why}", path.display());
        let mut file = File::open(path).map_err(|error| failed(error.to_string()))?;
        if file.metadata().map_err(|error| failed(error.to_string()))?.permissions().mode() & 0o077 != 0 {
            return Err(failed(format!("other users have access to its tokens; run `chmod 600 {}`", path.display())));
        }
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).map_err(|error| failed(error.to_string()))?;
        Contexts::parse(&bytes).map_err(failed)
    }

    fn parse(bytes: &[u8]) -> Result<Contexts, String> {
        #[derive(Deserialize)]
        struct Header {
            version: u32,
        }
        let malformed = |error: serde_json::Error| format!("{error}; remove the file, and run `mesos login`");
        let Header { version } = serde_json::from_slice(bytes).map_err(malformed)?;
        if version != VERSION {
            return Err(format!("it has version {version}, which needs a newer release"));
        }
        serde_json::from_slice(bytes).map_err(malformed)
    }

    fn edit_at<T>(path: &Path, change: impl FnOnce(&mut Contexts) -> Result<T, String>) -> Result<T, String> {
        let failed = |error: io::Error| format!("cannot write {}: {error}", path.display());
        let directory = path.parent().unwrap_or(Path::new("."));
        DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(failed)?;
        let lock = File::open(directory).map_err(failed)?;
        lock.lock().map_err(failed)?;
        let mut contexts = Contexts::read(path)?;
        let result = change(&mut contexts)?;
        contexts.write(path).map_err(failed)?;
        Ok(result)
    }

    fn write(&self, path: &Path) -> io::Result<()> {
        let text = serde_json::to_string_pretty(self)? + "\n";
        libprocess::os::replace_file_via(
            path,
            &path.with_extension("new"),
            text.as_bytes(),
            FileAccess::Private,
            Durability::Synced,
        )
    }

    /// All contexts, ordered by name.
    pub fn all(&self) -> &[Context] {
        &self.contexts
    }

    /// The context that commands use by default.
    pub fn current(&self) -> Option<&Context> {
        self.get(self.current.as_deref()?).ok()
    }

    /// The context of this name.
    ///
    /// # Errors
    /// There is none.
    pub fn get(&self, name: &str) -> Result<&Context, String> {
        let found = self.contexts.iter().find(|context| context.name == name);
        found.ok_or_else(|| format!("there is no context {name:?}; see `mesos context list`, or run `mesos login ADDRESS`"))
    }

    /// Like [`get`](Self::get), and checks that `--master` names the same cluster.
    pub(super) fn get_for(&self, name: &str, masters: Option<&str>) -> Result<&Context, String> {
        let context = self.get(name)?;
        if masters.is_some_and(|masters| !context.has_any(&spellings(masters))) {
            return Err(format!(
                "--master (or MESOS_MASTER) names no master of the context {name}, whose masters are {}; unset it, or \
                 --context (or MESOS_CONTEXT)",
                context.masters.join(",")
            ));
        }
        Ok(context)
    }

    /// The contexts that have one of these masters, with the current one first.
    pub fn of_cluster(&self, masters: &str) -> Vec<&Context> {
        if self.contexts.is_empty() {
            return Vec::new();
        }
        let spellings = spellings(masters);
        let mut found: Vec<_> = self.contexts.iter().filter(|context| context.has_any(&spellings)).collect();
        found.sort_by_key(|context| !self.is_current(context));
        found
    }

    /// The context for these masters: the current one if it has one of them, or else the only one that has.
    ///
    /// # Errors
    /// Several have.
    pub fn only_one_of(&self, masters: &str) -> Result<Option<&Context>, String> {
        match self.of_cluster(masters).as_slice() {
            [] => Ok(None),
            [only] => Ok(Some(*only)),
            [first, ..] if self.is_current(first) => Ok(Some(*first)),
            several => {
                let names: Vec<_> = several.iter().map(|context| context.name.as_str()).collect();
                Err(format!("the contexts {} all have this master; choose one with --context", names.join(", ")))
            }
        }
    }

    /// Whether commands use this context by default.
    pub fn is_current(&self, context: &Context) -> bool {
        self.current.as_ref() == Some(&context.name)
    }

    /// Adds a context, or replaces the one of its name.
    pub fn insert(&mut self, context: Context) {
        self.contexts.retain(|other| other.name != context.name);
        self.contexts.push(context);
        self.contexts.sort_by(|a, b| a.name.cmp(&b.name));
    }

    /// Makes a context the current one, or with [`NO_CONTEXT`] none.
    ///
    /// # Errors
    /// There is no such context.
    pub fn set_current(&mut self, name: &str) -> Result<(), String> {
        self.current = if name == NO_CONTEXT { None } else { Some(self.get(name)?.name.clone()) };
        Ok(())
    }

    /// Removes a context.
    ///
    /// # Errors
    /// There is no such context.
    pub fn remove(&mut self, name: &str) -> Result<(), String> {
        self.get(name)?;
        self.contexts.retain(|context| context.name != name);
        self.current.take_if(|current| current == name);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const FIXTURE: &str = include_str!("../../../../tests/fixtures/contexts-1.json");

    fn fixture() -> Contexts {
        Contexts::parse(FIXTURE.as_bytes()).unwrap()
    }

    #[test]
    fn version_1_opens_and_is_written_unchanged() {
        let contexts = fixture();
        let current = contexts.current().unwrap();
        assert_eq!((current.name.as_str(), current.user.as_str()), ("prod", "ada"));
        for role in [Role::Operator, Role::Framework] {
            let token = current.token_at(role, Duration::ZERO).unwrap();
            assert_eq!((token.role(), ClusterAuthority::of_token(&token)), (role, current.authority));
        }
        assert_eq!(serde_json::to_string_pretty(&contexts).unwrap(), FIXTURE.trim_end());
        assert!(!format!("{contexts:?}").contains("join1."));
    }

    #[test]
    fn ended_login_names_the_fix() {
        let contexts = fixture();
        let prod = contexts.get("prod").unwrap();
        let expires = prod.tokens.as_ref().unwrap().operator.expires();
        assert_eq!(prod.expiry_warning(expires - Duration::from_secs(73 * 3600)), None);
        assert!(
            prod.expiry_warning(expires - Duration::from_secs(60)).unwrap().contains("ends within 1 h; run `mesos login")
        );
        let expired = prod.token_at(Role::Operator, expires).unwrap_err();
        assert!(expired.contains("has expired; run `mesos login --context prod`"), "{expired}");
        let logged_out = contexts.get("test").unwrap().token(Role::Operator).unwrap_err();
        assert!(logged_out.contains("run `mesos login --context test`"), "{logged_out}");
    }

    #[test]
    fn masters_select_only_their_own_context() {
        let mut contexts = fixture();
        let name =
            |contexts: &Contexts, masters| Ok::<_, String>(contexts.only_one_of(masters)?.map(|one| one.name.clone()));
        assert_eq!(name(&contexts, "127.0.1.2"), Ok(Some("prod".into())));
        assert_eq!(name(&contexts, "127.0.9.9,127.0.2.1:5050"), Ok(Some("test".into())));
        assert_eq!(name(&contexts, "127.0.1.2:5051"), Ok(None));
        assert!(contexts.get_for("prod", Some("127.0.2.1")).unwrap_err().contains("no master of the context prod"));

        contexts.insert(Context { name: "admin".into(), ..contexts.get("prod").unwrap().clone() });
        assert_eq!(name(&contexts, "127.0.1.1"), Ok(Some("prod".into())));
        contexts.set_current(NO_CONTEXT).unwrap();
        assert!(name(&contexts, "127.0.1.1").unwrap_err().contains("admin, prod"));
    }

    #[test]
    fn unusable_files_are_refused_and_kept() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("mesos/contexts.json");
        let add = || {
            Contexts::edit_at(&path, |contexts| {
                contexts.insert(fixture().get("prod")?.clone());
                Ok(())
            })
        };
        add().unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        let cut = FIXTURE.replace("join1.", "join1.A");
        for (text, cause) in [(r#"{"version": 2}"#, "newer release"), ("{", "remove the file"), (&cut, "malformed")] {
            fs::write(&path, text).unwrap();
            assert!(add().unwrap_err().contains(cause), "{cause}");
            assert_eq!(fs::read_to_string(&path).unwrap(), text);
        }
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        assert!(Contexts::read(&path).unwrap_err().contains("chmod 600"));
    }

    #[test]
    fn names_are_checked() {
        for name in ["prod", "ada@m1.example:5050", "[::1]:5050"] {
            assert_eq!(check_name(name), Ok(()));
        }
        for name in ["", NO_CONTEXT, "a b", "-x", "a\u{1b}"] {
            assert!(check_name(name).is_err(), "{name:?}");
        }
    }
}
