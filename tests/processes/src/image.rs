//! Container images, built in memory.

use std::{fs, io::Write, path::Path, process::Command};

use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tar::EntryType;

const BUSYBOX: &str = "/bin/busybox";

/// The media type of [`Image::manifest`].
pub const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

/// This machine's architecture as images name it.
pub const ARCHITECTURE: &str = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };

/// `sha256:…`
pub fn digest(bytes: impl AsRef<[u8]>) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(bytes)))
}

/// Wraps `bytes` in the gzip format, without spending time on compression.
pub fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::none());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// A tar archive. Paths are not checked, so a test can build a bad one.
#[derive(Clone, Default)]
#[must_use]
pub struct Tar(Vec<u8>);

impl Tar {
    /// Adds a file with mode 755.
    pub fn file(self, path: &str, content: impl AsRef<[u8]>) -> Tar {
        self.add(EntryType::Regular, path, 0o755, "", content.as_ref())
    }

    /// Adds a directory.
    pub fn directory(self, path: &str, mode: u32) -> Tar {
        self.add(EntryType::Directory, path, mode, "", &[])
    }

    /// Adds a directory that belongs to the user and group `id`.
    pub fn owned_directory(self, path: &str, mode: u32, id: u64) -> Tar {
        let start = self.0.len();
        let mut tar = self.directory(path, mode);
        let mut header = tar::Header::from_byte_slice(&tar.0[start..]).clone();
        header.set_uid(id);
        header.set_gid(id);
        header.set_cksum();
        tar.0[start..].copy_from_slice(header.as_bytes());
        tar
    }

    /// An archive that another program wrote. Entries that are added to it come after its end.
    pub fn from_file(path: &Path) -> Tar {
        Tar(fs::read(path).unwrap())
    }

    /// Adds a symbolic link.
    pub fn symlink(self, path: &str, target: &str) -> Tar {
        self.add(EntryType::Symlink, path, 0o777, target, &[])
    }

    /// Adds a hard link.
    pub fn hard_link(self, path: &str, target: &str) -> Tar {
        self.add(EntryType::Link, path, 0o755, target, &[])
    }

    /// The finished archive.
    pub fn bytes(&self) -> Vec<u8> {
        [&self.0[..], &[0; 1024]].concat()
    }

    fn add(mut self, kind: EntryType, path: &str, mode: u32, link: &str, content: &[u8]) -> Tar {
        let mut header = tar::Header::new_gnu();
        header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
        header.set_link_name_literal(link).unwrap();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_uid(0);
        header.set_gid(0);
        header.set_size(content.len() as u64);
        header.set_cksum();
        self.0.extend_from_slice(header.as_bytes());
        self.0.extend_from_slice(content);
        self.0.resize(self.0.len().next_multiple_of(512), 0);
        self
    }
}

/// An OCI image.
#[derive(Clone, Default)]
#[must_use]
pub struct Image {
    settings: Value,
    diff_ids: Vec<String>,
    /// The digest and content of each compressed layer.
    pub layers: Vec<(String, Vec<u8>)>,
}

impl Image {
    /// An image with all busybox commands in `/bin`, and the users `root`, `web` (33) and `nobody`. Skips the test if
    /// busybox is missing.
    pub fn busybox() -> Option<Image> {
        let Ok(list) = Command::new(BUSYBOX).arg("--list").output() else {
            crate::skip::skip("needs the package busybox-static");
            return None;
        };
        let passwd = "root:x:0:0::/:/bin/sh\nweb:x:33:33::/tmp:/bin/sh\nnobody:x:65534:65534::/:/bin/sh\n";
        let mut tar = Tar::default().directory("bin", 0o755).directory("etc", 0o755).directory("tmp", 0o1777);
        tar = tar.file("bin/busybox", fs::read(BUSYBOX).unwrap()).file("etc/passwd", passwd);
        for name in String::from_utf8_lossy(&list.stdout).lines().filter(|name| *name != "busybox") {
            tar = tar.symlink(&format!("bin/{name}"), "busybox");
        }
        Some(Image::default().layer(&tar).set("Cmd", json!(["sh"])).set("Env", json!(["PATH=/bin"])))
    }

    /// Adds a layer on top.
    pub fn layer(mut self, tar: &Tar) -> Image {
        let compressed = gzip(&tar.bytes());
        self.diff_ids.push(digest(tar.bytes()));
        self.layers.push((digest(&compressed), compressed));
        self
    }

    /// Sets `Entrypoint`, `Cmd`, `Env`, `User`, `WorkingDir` or the like.
    pub fn set(mut self, name: &str, value: Value) -> Image {
        self.settings[name] = value;
        self
    }

    fn configuration(&self) -> Vec<u8> {
        let rootfs = json!({ "type": "layers", "diff_ids": self.diff_ids });
        json!({ "architecture": ARCHITECTURE, "os": "linux", "config": self.settings, "rootfs": rootfs }).to_string().into()
    }

    /// The manifest in JSON.
    pub fn manifest(&self) -> String {
        let describe = |kind: &str, digest: &str, size: usize| json!({ "mediaType": format!("application/vnd.oci.image.{kind}"), "digest": digest, "size": size });
        let config = describe("config.v1+json", &digest(self.configuration()), self.configuration().len());
        let layers = self.layers.iter().map(|(digest, bytes)| describe("layer.v1.tar+gzip", digest, bytes.len()));
        json!({ "schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": Vec::from_iter(layers) }).to_string()
    }

    /// The digest and content of the manifest, the configuration and the layers.
    pub fn blobs(&self) -> Vec<(String, Vec<u8>)> {
        let documents = [self.manifest().into(), self.configuration()].map(|bytes| (digest(&bytes), bytes));
        [&documents[..], &self.layers].concat()
    }

    /// Writes `directory/NAME.tar` as `docker save` would. An agent with `--docker_registry=directory` finds it.
    pub fn save(&self, directory: &Path, name: &str) {
        let tag = if name.contains(':') { name.to_owned() } else { format!("{name}:latest") };
        let paths: Vec<_> = self.blobs().iter().map(|(digest, _)| blob_path(digest)).collect();
        let manifest = json!([{ "Config": paths[1], "RepoTags": [tag], "Layers": paths[2..] }]);
        self.write(Tar::default().file("manifest.json", manifest.to_string()), directory, name);
    }

    /// Like [`save`](Self::save), as an OCI image layout.
    pub fn save_layout(&self, directory: &Path, name: &str) {
        self.write(Tar::default().file("index.json", index(&[(ARCHITECTURE, self)])), directory, name);
    }

    fn write(&self, tar: Tar, directory: &Path, name: &str) {
        let tar = self.blobs().iter().fold(tar, |tar, (digest, bytes)| tar.file(&blob_path(digest), bytes));
        let path = directory.join(format!("{name}.tar"));
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, tar.bytes()).unwrap();
    }
}

/// A multi-platform index of images by architecture.
pub fn index(variants: &[(&str, &Image)]) -> String {
    let manifests = Vec::from_iter(variants.iter().map(|(architecture, image)| {
        let (manifest, platform) = (image.manifest(), json!({ "os": "linux", "architecture": architecture }));
        json!({ "mediaType": MANIFEST, "digest": digest(&manifest), "size": manifest.len(), "platform": platform })
    }));
    json!({ "schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": manifests }).to_string()
}

fn blob_path(digest: &str) -> String {
    format!("blobs/{}", digest.replace(':', "/"))
}
