//! The cluster key, and credentials for executors, which must not see it.
//!
//! Each node derives the cluster's certificate authority from the key and signs its own short-lived certificate, so the key
//! is the only file to distribute. An executor runs untrusted tasks. It inherits an [`ExecutorCredential`] through a file
//! descriptor, which is valid only for the issuing node's executor ports.

mod rotation;

use std::{
    fmt, fs,
    io::{self, Read, Write},
    net::SocketAddr,
    os::unix::fs::{OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use libprocess_wire::codec;
use serde::{Deserialize, Serialize};

pub use self::rotation::RotationStep;
use self::rotation::Second;
#[doc(hidden)]
pub use crate::runtime::os::random::crypto_provider;
use crate::{
    Node, Role,
    network::transport::tls,
    runtime::{advice::Tool, os::random::random_u64},
};

/// The environment variable that holds the path of the cluster key.
pub const KEY_VARIABLE: &str = "MESOS_CLUSTER_KEY";

/// The default path of the cluster key.
pub const KEY_FILE: &str = "/etc/mesos/cluster-key";

/// A key file has at most two lines, so a larger file cannot be one.
const FILE_MAX: u64 = 4096;

/// The secret of a cluster: 32 random bytes, in a text file of 64 hexadecimal digits that only its owner may read.
///
/// A node rereads the file that its key came from, and follows a [rotation](ClusterKey::rotate).
#[derive(Clone, Eq)]
pub struct ClusterKey {
    signing: [u8; 32],
    second: Option<Second>,
    file: Option<PathBuf>,
}

impl PartialEq for ClusterKey {
    fn eq(&self, other: &ClusterKey) -> bool {
        (self.signing, self.second) == (other.signing, other.second)
    }
}

impl fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterKey(hidden)")
    }
}

/// Why a key file cannot be used. It travels inside an [`io::Error`].
#[derive(Debug, thiserror::Error)]
#[error("{}", self.describe("cluster key"))]
pub(crate) enum KeyFileError {
    Io { path: PathBuf, what: &'static str, cause: String },
    Exposed { path: PathBuf, mode: u32 },
    Malformed { path: PathBuf },
}

impl KeyFileError {
    /// `noun` names the key, because a node's own key has the same format as the cluster's.
    pub(crate) fn describe(&self, noun: &str) -> String {
        match self {
            KeyFileError::Io { path, what, cause } => format!("the {noun} {} {what}: {cause}", path.display()),
            KeyFileError::Exposed { path, mode } => {
                format!("the {noun} {0} can be read by others (its mode is {mode:o}); run `chmod 600 {0}`", path.display())
            }
            KeyFileError::Malformed { path } => format!(
                "{} is not a {noun} (one line of 64 hexadecimal digits); restore it from a copy, or, only for a new \
                 cluster, move it away and create one with {}",
                path.display(),
                Tool::NewKey
            ),
        }
    }
}

fn trouble(path: &Path, what: &'static str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), KeyFileError::Io { path: path.into(), what, cause: error.to_string() })
}

impl ClusterKey {
    /// Generates a random key.
    ///
    /// # Panics
    /// If the operating system's random number generator fails.
    pub fn generate() -> ClusterKey {
        let mut key = [0; 32];
        let filled = crate::network::transport::tls::provider().secure_random.fill(&mut key);
        filled.unwrap_or_else(|_| panic!("the system's random number generator failed"));
        ClusterKey { signing: key, second: None, file: None }
    }

    /// Loads a key file.
    ///
    /// # Errors
    /// The file is missing, malformed, or readable by other users.
    pub fn load(path: impl AsRef<Path>) -> io::Result<ClusterKey> {
        let path = path.as_ref();
        let file = fs::File::open(path).map_err(|error| trouble(path, "cannot be read", &error))?;
        let mode = file.metadata().map_err(|error| trouble(path, "cannot be read", &error))?.permissions().mode();
        if mode & 0o077 != 0 {
            let why = KeyFileError::Exposed { path: path.into(), mode: mode & 0o777 };
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
        }
        let mut bytes = Vec::new();
        file.take(FILE_MAX).read_to_end(&mut bytes).map_err(|error| trouble(path, "cannot be read", &error))?;
        let key = ClusterKey::from_text(&String::from_utf8_lossy(&bytes));
        key.map(|key| ClusterKey { file: std::path::absolute(path).ok(), ..key })
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, KeyFileError::Malformed { path: path.into() }))
    }

    fn parse(text: &str) -> Option<ClusterKey> {
        let Some((first, second)) = text.split_once('\n') else {
            return Some(ClusterKey { signing: ClusterKey::from_hex(text)?, second: None, file: None });
        };
        let second = match second.trim().split_once(' ')? {
            ("next", key) => Second::Next(ClusterKey::from_hex(key)?),
            ("previous", key) => Second::Previous(ClusterKey::from_hex(key)?),
            _ => return None,
        };
        Some(ClusterKey { signing: ClusterKey::from_hex(first.trim())?, second: Some(second), file: None })
    }

    fn from_hex(text: &str) -> Option<[u8; 32]> {
        if text.len() != 64 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return None;
        }
        let mut key = [0; 32];
        for (at, byte) in key.iter_mut().enumerate() {
            *byte = u8::from_str_radix(text.get(2 * at..2 * at + 2)?, 16).ok()?;
        }
        Some(key)
    }

    /// Writes the key to a new file that only its owner can read.
    ///
    /// # Errors
    /// The file already exists or cannot be written.
    pub fn write(&self, path: impl AsRef<Path>) -> io::Result<()> {
        let path = path.as_ref();
        let file = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
        let mut file = file.map_err(|error| trouble(path, "cannot be created", &error))?;
        let written = file.write_all(self.to_text().as_bytes()).and_then(|()| file.sync_all());
        written.map_err(|error| trouble(path, "cannot be written", &error))
    }

    /// The content of a key file, which is secret.
    pub fn to_text(&self) -> String {
        let line = |label: &str, key: [u8; 32]| format!("{label}{}\n", key.map(|byte| format!("{byte:02x}")).concat());
        let second = self.second.map(|second| match second {
            Second::Next(key) => line("next ", key),
            Second::Previous(key) => line("previous ", key),
        });
        line("", self.signing) + &second.unwrap_or_default()
    }

    /// Parses the content of a key file.
    pub fn from_text(text: &str) -> Option<ClusterKey> {
        ClusterKey::parse(text.trim_start_matches('\u{feff}').trim())
    }

    /// Derives a key for `purpose` with HKDF-SHA256: one from the signing key, and during a rotation one from the second key.
    pub fn derive(&self, purpose: &str) -> Vec<[u8; 32]> {
        let derive = |secret: [u8; 32]| {
            let mut derived = [0; 32];
            let hkdf = hkdf::Hkdf::<sha2::Sha256>::new(Some(b"libprocess/derived"), &secret);
            hkdf.expand(purpose.as_bytes(), &mut derived).expect("32 bytes are a valid length for HKDF");
            derived
        };
        self.accepted().map(derive).collect()
    }

    /// Loads the key from `file` (`--cluster-key`), `MESOS_CLUSTER_KEY` or `/etc/mesos/cluster-key`, in that order. A
    /// loopback node falls back to a generated per-user key.
    ///
    /// # Errors
    /// The selected file cannot be used.
    pub fn resolve(file: Option<&Path>, loopback: bool) -> io::Result<Option<ClusterKey>> {
        let variable = std::env::var_os(KEY_VARIABLE).map(PathBuf::from);
        ClusterKey::first(file, variable.as_deref(), Path::new(KEY_FILE), loopback.then(user_file))
    }

    /// The key of the first of these files: the flag's, the variable's, the machine's, the user's.
    fn first(
        flag: Option<&Path>,
        variable: Option<&Path>,
        machine: &Path,
        user: Option<io::Result<PathBuf>>,
    ) -> io::Result<Option<ClusterKey>> {
        if let Some(named) = flag.or(variable) {
            return ClusterKey::load(named).map(Some);
        }
        match ClusterKey::load(machine) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            // The machine's key is for its daemons. On loopback, a user who cannot read it falls back to a per-user key.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied && user.is_some() => {}
            found => return found.map(Some),
        }
        match user {
            Some(file) => ClusterKey::of_user(&file?).map(Some),
            None => Ok(None),
        }
    }

    /// Loads the key in `path`, generating it if it is missing. Concurrent processes get the same key.
    pub(crate) fn of_user(path: &Path) -> io::Result<ClusterKey> {
        match ClusterKey::load(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            found => return found,
        }
        let folder = path.parent().unwrap_or(Path::new("."));
        fs::create_dir_all(folder).map_err(|error| trouble(path, "cannot be created", &error))?;
        let draft = folder.join(format!(".cluster-key-{}-{:x}", std::process::id(), random_u64()));
        ClusterKey::generate().write(&draft)?;
        // Linking is atomic, and fails if another process won the race.
        let linked = fs::hard_link(&draft, path);
        let _ = fs::remove_file(&draft);
        match linked {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(trouble(path, "cannot be created", &error)),
            _ => ClusterKey::load(path),
        }
    }

    /// The id of the signing key, as in [`Node::cluster_key_ids`].
    #[doc(hidden)]
    pub fn id(&self) -> io::Result<String> {
        Ok(tls::enrolment::PublicKey::of_cluster(self)?[0].id())
    }

    pub(crate) fn bytes(&self) -> &[u8; 32] {
        &self.signing
    }
}

fn user_file() -> io::Result<PathBuf> {
    let folder = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let worker = || std::env::var_os("HOME").map(|worker| PathBuf::from(worker).join(".local/state"));
    let folder = folder.or_else(worker).ok_or_else(|| {
        io::Error::other("cannot store a cluster key because HOME is not set; use --cluster-key FILE or MESOS_CLUSTER_KEY")
    })?;
    Ok(folder.join("mesos/cluster-key"))
}

/// Lets an executor connect to the issuing node, and no other.
///
/// Pass it through an inherited file descriptor, so that the executor's children cannot read it.
#[derive(Clone, Serialize, Deserialize)]
pub struct ExecutorCredential {
    pub(crate) node: SocketAddr,
    pub(crate) executor: String,
    /// `None` if peer authentication is disabled.
    pub(crate) proof: Option<tls::ExecutorCredentials>,
}

impl fmt::Debug for ExecutorCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ExecutorCredential({} at {})", self.executor, self.node)
    }
}

impl ExecutorCredential {
    /// The issuing node, which is the only one that accepts this credential.
    pub fn node(&self) -> SocketAddr {
        self.node
    }

    /// The executor run that it identifies.
    pub fn executor(&self) -> &str {
        &self.executor
    }

    /// The role that it grants.
    pub fn role(&self) -> Role {
        if self.proof.is_some() { Role::Executor } else { Role::Anyone }
    }

    /// The expiry time since the Unix epoch, or `None` if peer authentication is disabled.
    pub(crate) fn ends(&self) -> Option<std::time::Duration> {
        self.proof.as_ref()?.ends()
    }

    /// This credential with a renewed certificate.
    pub(crate) fn with(self, proof: tls::ExecutorCredentials) -> ExecutorCredential {
        ExecutorCredential { proof: Some(proof), ..self }
    }

    /// Encodes the credential.
    ///
    /// # Errors
    /// It exceeds the codec's size limit, which an issued credential never does.
    pub fn to_bytes(&self) -> io::Result<Vec<u8>> {
        codec::encode(self).map_err(io::Error::other)
    }

    /// Encodes a credential that every process of a container may use, for an environment variable.
    #[doc(hidden)]
    pub fn to_text(&self) -> io::Result<String> {
        Ok(URL_SAFE_NO_PAD.encode(self.to_bytes()?))
    }

    /// The inverse of [`to_text`](Self::to_text).
    #[doc(hidden)]
    pub fn from_text(text: &str) -> io::Result<ExecutorCredential> {
        ExecutorCredential::from_bytes(&URL_SAFE_NO_PAD.decode(text).map_err(io::Error::other)?)
    }

    /// Decodes a credential.
    ///
    /// # Errors
    /// The bytes are malformed.
    pub fn from_bytes(bytes: &[u8]) -> io::Result<ExecutorCredential> {
        codec::decode(bytes).map_err(|error| {
            io::Error::new(io::ErrorKind::InvalidData, format!("the credential of the executor is damaged: {error}"))
        })
    }
}

/// Issues a credential that only this node accepts. `executor` identifies the run by executor and container id.
///
/// # Errors
/// The node is not bound to an address.
pub fn executor_credential(node: &Node, executor: &str) -> io::Result<ExecutorCredential> {
    issue_credential(node, executor, None)
}

/// Like [`executor_credential`], but valid for a century, for a copy that cannot be renewed, such as one in an environment
/// variable. The node must check at each request that the holder still runs.
///
/// # Errors
/// The node is not bound to an address.
#[doc(hidden)]
pub fn lasting_executor_credential(node: &Node, executor: &str) -> io::Result<ExecutorCredential> {
    issue_credential(node, executor, Some(crate::time::hours(100 * 365 * 24)))
}

fn issue_credential(node: &Node, executor: &str, lifetime: Option<std::time::Duration>) -> io::Result<ExecutorCredential> {
    let issuer = node.core.issuer.lock().clone().ok_or_else(|| {
        io::Error::other("this node is not bound to an address, so no executor can reach it; start it with bind")
    })?;
    let proof = issuer.executor_with_lifetime(executor, node.core.clock.since_epoch(), lifetime)?;
    Ok(ExecutorCredential { node: node.address(), executor: executor.to_owned(), proof })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutations;

    fn folder() -> tempfile::TempDir {
        tempfile::tempdir().unwrap()
    }

    #[test]
    fn a_written_key_is_loaded_and_only_its_owner_may_read_it() {
        let folder = folder();
        let path = folder.path().join("key");
        let key = ClusterKey::generate();
        key.write(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(ClusterKey::load(&path).unwrap(), key);
        assert_ne!(ClusterKey::generate(), key);
        assert!(!format!("{key:?}").contains(&fs::read_to_string(&path).unwrap()[..8]));
    }

    #[test]
    fn a_key_is_never_overwritten() {
        let folder = folder();
        let path = folder.path().join("key");
        let key = ClusterKey::generate();
        key.write(&path).unwrap();
        assert_eq!(ClusterKey::generate().write(&path).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(ClusterKey::load(&path).unwrap(), key);
    }

    #[test]
    fn a_key_that_others_may_read_is_refused_with_the_command_that_helps() {
        let folder = folder();
        let path = folder.path().join("key");
        ClusterKey::generate().write(&path).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        let why = ClusterKey::load(&path).unwrap_err().to_string();
        assert!(why.contains("mode is 640") && why.contains("chmod 600"), "{why}");
    }

    #[test]
    fn what_is_no_key_is_refused() {
        let folder = folder();
        for (name, text) in [("short", "abcd"), ("long", &"0".repeat(65)), ("words", &"x".repeat(64)), ("empty", "")] {
            let path = folder.path().join(name);
            fs::write(&path, text).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
            let why = ClusterKey::load(&path).unwrap_err().to_string();
            assert!(why.contains("64 hexadecimal digits"), "{why}");
        }
    }

    #[test]
    fn a_named_file_that_is_not_there_is_an_error_and_not_another_key() {
        let folder = folder();
        let why = ClusterKey::resolve(Some(&folder.path().join("none")), true).unwrap_err();
        assert_eq!(why.kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn the_key_is_that_of_the_flag_the_variable_the_machine_or_the_user_in_this_order() {
        let folder = folder();
        let [flag, variable, machine, user] = ["flag", "variable", "machine", "user"].map(|name| folder.path().join(name));
        for file in [&flag, &variable, &machine] {
            ClusterKey::generate().write(file).unwrap();
        }
        let first = |flag: Option<&Path>, variable: Option<&Path>, loopback: bool| {
            ClusterKey::first(flag, variable, &machine, loopback.then(|| Ok(user.clone()))).unwrap()
        };
        let key = |file: &Path| Some(ClusterKey::load(file).unwrap());
        assert_eq!(first(Some(&flag), Some(&variable), true), key(&flag));
        assert_eq!(first(None, Some(&variable), true), key(&variable));
        assert_eq!(first(None, None, true), key(&machine));
        assert!(!user.exists(), "a key was generated that nobody needs");
        fs::remove_file(&machine).unwrap();
        assert_eq!(first(None, None, false), None, "off loopback none is generated");
        let generated = first(None, None, true);
        assert_eq!(generated, key(&user));
        assert_eq!(first(None, None, true), generated);
    }

    #[test]
    fn processes_that_generate_a_users_key_at_once_get_the_same() {
        let folder = folder();
        let path = folder.path().join("state/mesos/cluster-key");
        let keys: Vec<ClusterKey> = std::thread::scope(|scope| {
            let all: Vec<_> = (0..8).map(|_| scope.spawn(|| ClusterKey::of_user(&path).unwrap())).collect();
            all.into_iter().map(|one| one.join().unwrap()).collect()
        });
        assert!(keys.windows(2).all(|pair| pair[0] == pair[1]));
        assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 1, "drafts are left");
    }

    #[test]
    fn mutated_keys_are_read_as_they_are_written_or_refused() {
        let corpus = ["00112233445566778899aabbccddeeff00112233445566778899AABBCCDDEEFF"];
        mutations::mutate_text(&corpus, |text| {
            let Some(key) = ClusterKey::from_hex(text) else { return false };
            assert_eq!(mutations::from_hex(text), [key]);
            true
        });
    }

    #[test]
    fn mutated_credentials_are_read_or_refused() {
        let credential =
            |proof| ExecutorCredential { node: ([10, 0, 0, 7], 5051).into(), executor: "e1/run-1".to_owned(), proof };
        let proofs = tls::kept_proofs().into_iter().map(Some).chain([None]);
        let corpus: Vec<Vec<u8>> = proofs.map(|proof| credential(proof).to_bytes().unwrap()).collect();
        mutations::mutate(&corpus, |bytes| {
            let Ok(read) = ExecutorCredential::from_bytes(bytes) else { return false };
            let _ = read.ends();
            mutations::reads::<ExecutorCredential>(bytes)
        });
    }
}
