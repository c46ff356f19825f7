//! A private image registry on loopback.

use std::{
    fs,
    path::{Path, PathBuf},
};

use serde_json::json;

use crate::{
    Program, TIMEOUT, Testbed, http,
    image::{Image, digest},
    ports, skip,
};

/// `user:s3cret` in base64, the login of a [`Registry::with_password`].
pub const LOGIN: &str = "dXNlcjpzM2NyZXQ=";
const HTPASSWD: &str = "user:$2b$04$IOs7OdpPzYKw0h8Xuv3vR.Z2JQy.QAu3Z0r2pnO7MOEdQo/vv7eF2\n";

/// A Docker `config.json` with [`LOGIN`] for the registry at `address`.
pub fn docker_config(address: &str) -> String {
    json!({ "auths": { address: { "auth": LOGIN } } }).to_string()
}

/// A running `docker-registry`.
pub struct Registry {
    /// `127.0.0.1:PORT`.
    pub address: String,
    /// Its stdout is the access log.
    pub process: Program,
    storage: PathBuf,
}

impl Registry {
    /// Starts an open registry, or skips the test if the program is missing.
    pub fn start(testbed: &Testbed) -> Option<Registry> {
        Registry::new(testbed, false)
    }

    /// Like [`start`](Self::start), with basic authentication.
    pub fn with_password(testbed: &Testbed) -> Option<Registry> {
        Registry::new(testbed, true)
    }

    fn new(testbed: &Testbed, has_password: bool) -> Option<Registry> {
        let program = skip::needs_program("docker-registry")?;
        let address = format!("127.0.0.1:{}", ports::free());
        let directory = testbed.path(&format!("registry-{address}"));
        let storage = json!({ "filesystem": { "rootdirectory": directory } });
        let mut config = json!({ "version": "0.1", "storage": storage, "http": { "addr": address } });
        if has_password {
            write(&directory.join("htpasswd"), HTPASSWD);
            config["auth"] = json!({ "htpasswd": { "realm": "test", "path": directory.join("htpasswd") } });
        }
        let path = directory.join("config.yml");
        write(&path, config.to_string());
        let mut process = testbed.launch(testbed.command_at(program, &["serve", path.to_str()?]));
        process.wait_until("the registry listens", TIMEOUT, |_| http::connect(&address, TIMEOUT).is_ok());
        Some(Registry { address, process, storage: directory.join("docker/registry/v2") })
    }

    /// Stores an image as `repository[:tag]`, and returns its name with the registry's address.
    pub fn push(&self, name: &str, image: &Image) -> String {
        for (digest, bytes) in image.blobs() {
            self.put_blob(name, "_layers", &digest, &bytes);
        }
        self.push_manifest(name, &image.manifest())
    }

    /// Like [`push`](Self::push), for a manifest or index whose parts are in the repository.
    pub fn push_manifest(&self, name: &str, manifest: &str) -> String {
        let (repository, tag) = name.split_once(':').unwrap_or((name, "latest"));
        self.put_blob(name, "_manifests/revisions", &digest(manifest), manifest.as_bytes());
        write(&self.storage.join(format!("repositories/{repository}/_manifests/tags/{tag}/current/link")), digest(manifest));
        format!("{}/{name}", self.address)
    }

    /// Writes to the registry's storage directly, so a test can store content under a wrong digest.
    fn put_blob(&self, name: &str, kind: &str, digest: &str, bytes: &[u8]) {
        let (repository, hex) = (name.split(':').next().unwrap(), digest.trim_start_matches("sha256:"));
        write(&self.storage.join(format!("blobs/sha256/{}/{hex}/data", &hex[..2])), bytes);
        write(&self.storage.join(format!("repositories/{repository}/{kind}/sha256/{hex}/link")), digest);
    }
}

fn write(path: &Path, content: impl AsRef<[u8]>) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
}
