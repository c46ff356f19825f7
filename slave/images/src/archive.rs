//! Reads an image from a tar file: the output of `docker save`, or an OCI image layout.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read},
    path::{Component, Path, PathBuf},
};

use mesos_os::context;
use serde::Deserialize;

use crate::{
    digest::Digest,
    manifest::{Descriptor, Index, Manifest},
    name::Name,
    pull::{Blob, Contents, JSON_MAX, Source},
};

/// The layers that this source returns have a member's path in place of a digest.
pub(crate) struct Archive {
    path: PathBuf,
    name: Name,
    /// The offset and size of each member.
    members: BTreeMap<PathBuf, (u64, u64)>,
}

/// An entry of `manifest.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Saved {
    config: String,
    repo_tags: Option<Vec<String>>,
    layers: Vec<String>,
}

impl Archive {
    pub(crate) fn open(directory: &Path, name: &Name) -> io::Result<Archive> {
        let full = name.to_string();
        let [path, untagged] =
            [full.as_str(), full.trim_end_matches(":latest")].map(|name| directory.join(format!("{name}.tar")));
        let path = if !path.exists() && untagged.exists() { untagged } else { path };
        let members = index(&path).map_err(context(format!("cannot read the archive {}", path.display())))?;
        Ok(Archive { path, name: name.clone(), members })
    }

    fn member(&self, name: &str) -> io::Result<Blob> {
        let missing = || io::Error::other(format!("{} has no {name:?}; create it with `docker save`", self.path.display()));
        let &(offset, size) = self.members.get(&normalize(Path::new(name))).ok_or_else(missing)?;
        Ok(Blob { file: File::open(&self.path)?, offset, size })
    }

    /// Reads a small member, and verifies it if its name is a digest.
    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let (member, mut bytes) = (self.member(name)?, Vec::new());
        if member.size > JSON_MAX {
            return Err(io::Error::other(format!("{name:?} is larger than {JSON_MAX} bytes")));
        }
        member.open()?.read_to_end(&mut bytes)?;
        if let Ok(digest) = Digest::try_from(format!("sha256:{}", Path::new(name).file_stem().unwrap_or_default().display()))
        {
            digest.verify(&Digest::of(&bytes))?;
        }
        Ok(bytes)
    }

    fn json<T: serde::de::DeserializeOwned>(&self, name: &str) -> io::Result<T> {
        serde_json::from_slice(&self.read(name)?).map_err(context(format!("invalid {name}")))
    }

    fn saved(&self) -> io::Result<Saved> {
        let mut images: Vec<Saved> = self.json("manifest.json")?;
        if images.len() > 1 {
            images.retain(|image| image.repo_tags.iter().flatten().any(|tag| *tag == self.name.to_string()));
        }
        images.pop().ok_or_else(|| io::Error::other(format!("not found in {}", self.path.display())))
    }

    fn layout(&self) -> io::Result<Saved> {
        let path = |digest: String| Digest::try_from(digest).map(|digest| format!("blobs/sha256/{}", digest.hex()));
        let read = |digest: &Digest| Manifest::parse(&self.read(&path(digest.to_string())?)?);
        let top = match &self.name.digest {
            Some(digest) => read(digest)?,
            None => {
                let mut index: Index = self.json("index.json")?;
                let has_tag =
                    |entry: &Descriptor| entry.annotations.iter().flatten().any(|(_, value)| *value == self.name.tag);
                index.manifests.sort_by_key(|entry| !has_tag(entry));
                Manifest::Index(index)
            }
        };
        let image = top.resolve(read)?;
        let layers = image.layers.into_iter().map(|layer| path(layer.digest)).collect::<io::Result<_>>()?;
        Ok(Saved { config: path(image.config.digest)?, repo_tags: None, layers })
    }
}

impl Source for Archive {
    fn image(&self) -> io::Result<Contents> {
        let is_saved = self.name.digest.is_none() && self.members.contains_key(Path::new("manifest.json"));
        let image = if is_saved { self.saved()? } else { self.layout()? };
        let describe =
            |path: String| Ok(Descriptor { size: self.member(&path)?.size, digest: path, ..Descriptor::default() });
        let configuration = self.read(&image.config)?;
        let layers = image.layers.into_iter().map(describe).collect::<io::Result<_>>()?;
        Ok(Contents { manifest: None, configuration, layers })
    }

    fn layer(&self, blob: &Descriptor, _: &Path, _: &mut dyn FnMut(u64)) -> io::Result<Blob> {
        self.member(&blob.digest)
    }
}

fn index(path: &Path) -> io::Result<BTreeMap<PathBuf, (u64, u64)>> {
    let (mut archive, mut members, mut links) = (tar::Archive::new(File::open(path)?), BTreeMap::new(), Vec::new());
    for entry in archive.entries_with_seek()? {
        let entry = entry?;
        let name = normalize(&entry.path()?);
        // `docker save` stores a repeated layer as a symbolic link.
        if let Some(target) = entry.link_name()? {
            links.push((normalize(&name.join("..").join(target)), name));
        } else {
            members.insert(name, (entry.raw_file_position(), entry.size()));
        }
    }
    for (target, name) in links {
        members.extend(members.get(&target).copied().map(|member| (name, member)));
    }
    Ok(members)
}

fn normalize(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => normal.push(name),
            Component::ParentDir => _ = normal.pop(),
            _ => {}
        }
    }
    normal
}
