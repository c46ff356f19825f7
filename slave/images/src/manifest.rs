//! Manifests and multi-platform indexes, in the OCI and Docker formats.

use std::{collections::BTreeMap, io};

use mesos_os::context;
use serde::Deserialize;

use crate::digest::Digest;

/// The media types that [`Manifest`] reads, as an `Accept` header.
pub(crate) const MEDIA_TYPES: &str = "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.docker.distribution.manifest.v2+json";

/// The manifests and nested indexes that are read for one image.
const DOCUMENTS_MAX: usize = 16;

/// Refers to a manifest, a configuration or a layer.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Descriptor {
    pub(crate) digest: String,
    pub(crate) size: u64,
    pub(crate) platform: Option<Platform>,
    pub(crate) annotations: Option<BTreeMap<String, String>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Platform {
    os: String,
    architecture: String,
    variant: Option<String>,
}

#[derive(Deserialize)]
pub(crate) struct ImageManifest {
    pub(crate) config: Descriptor,
    /// Lowest first.
    pub(crate) layers: Vec<Descriptor>,
}

#[derive(Deserialize)]
pub(crate) struct Index {
    pub(crate) manifests: Vec<Descriptor>,
}

pub(crate) enum Manifest {
    Image(ImageManifest),
    Index(Index),
}

impl Manifest {
    pub(crate) fn parse(bytes: &[u8]) -> io::Result<Manifest> {
        let json: serde_json::Value = serde_json::from_slice(bytes).map_err(context("invalid manifest"))?;
        if json["schemaVersion"] == 1 {
            return Err(io::Error::other(
                "its manifest has schema 1, which is not supported; push it with a current Docker",
            ));
        }
        let manifest = match json.get("manifests") {
            Some(_) => Index::deserialize(json).map(Manifest::Index),
            None => ImageManifest::deserialize(json).map(Manifest::Image),
        };
        // The parser's message would quote a reply that may come from any service.
        manifest.map_err(|_| io::Error::other("invalid manifest: neither an image nor an index"))
    }

    /// Follows indexes to the image for this machine. `read` returns a verified manifest.
    pub(crate) fn resolve(self, read: impl Fn(&Digest) -> io::Result<Manifest>) -> io::Result<ImageManifest> {
        self.resolve_for(architecture(), read)
    }

    fn resolve_for(
        mut self,
        architecture: &str,
        read: impl Fn(&Digest) -> io::Result<Manifest>,
    ) -> io::Result<ImageManifest> {
        // A stack, with the best candidate on top.
        let mut candidates = Vec::new();
        for _ in 0..DOCUMENTS_MAX {
            let mut entries = match self {
                Manifest::Image(image) => return Ok(image),
                Manifest::Index(index) => index.manifests,
            };
            entries.retain(|entry| rank(entry, architecture).is_some());
            entries.sort_by_cached_key(|entry| rank(entry, architecture));
            candidates.extend(entries.into_iter().rev());
            let Some(best) = candidates.pop() else {
                return Err(io::Error::other(format!("it has no variant for linux/{architecture}")));
            };
            self = read(&best.digest.try_into()?)?;
        }
        Err(io::Error::other(format!("it has {DOCUMENTS_MAX} or more nested indexes")))
    }
}

/// This machine's architecture as images name it.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "x86" => "386",
        "aarch64" => "arm64",
        "powerpc64" => "ppc64le",
        "loongarch64" => "loong64",
        other => other,
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// Runs on every processor of the architecture.
    Baseline,
    /// A higher variant needs a newer processor.
    Variant(String),
    NoPlatform,
}

/// Lower is better. `None` is for another platform.
fn rank(entry: &Descriptor, architecture: &str) -> Option<Rank> {
    let Some(platform) = &entry.platform else { return Some(Rank::NoPlatform) };
    if platform.os != "linux" || platform.architecture != architecture {
        return None;
    }
    Some(match (architecture, platform.variant.as_deref().unwrap_or_default()) {
        (_, "") | ("amd64", "v1") | ("arm64", "v8") | ("arm", "v7") => Rank::Baseline,
        (_, variant) => Rank::Variant(variant.into()),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// An index whose entries have the digest of their name. A name with slashes is a platform.
    fn index(names: &[&str]) -> Value {
        let entry = |name: &&str| {
            let parts: Vec<_> = name.split('/').collect();
            let platform = parts.get(1).map(|kind| json!({ "os": parts[0], "architecture": kind, "variant": parts.get(2) }));
            json!({ "digest": Digest::of(name), "platform": platform })
        };
        json!({ "manifests": Vec::from_iter(names.iter().map(entry)) })
    }

    fn choose(names: &[&str]) -> io::Result<String> {
        let parse = |json: Value| Manifest::parse(json.to_string().as_bytes());
        let read = |digest: &Digest| {
            let mut known = names.iter().chain(&["linux/amd64"]);
            parse(match *known.find(|name| Digest::of(name) == *digest).unwrap() {
                "nested" => index(&["linux/arm64", "linux/amd64"]),
                "foreign" => index(&["linux/arm64"]),
                "endless" => index(&["endless"]),
                name => json!({ "config": { "digest": name }, "layers": [] }),
            })
        };
        parse(index(names))?.resolve_for("amd64", read).map(|image| image.config.digest)
    }

    #[test]
    fn chooses_the_baseline_through_nested_indexes() {
        assert_eq!(choose(&["windows/amd64", "linux/amd64/v4", "any", "linux/amd64"]).unwrap(), "linux/amd64");
        assert_eq!(choose(&["linux/amd64/v2", "linux/amd64/v1", "linux/amd64"]).unwrap(), "linux/amd64/v1");
        assert_eq!(choose(&["linux/amd64/v4", "linux/amd64/v2"]).unwrap(), "linux/amd64/v2");
        assert_eq!(choose(&["unknown/unknown", "any"]).unwrap(), "any");
        assert_eq!(choose(&["foreign", "nested"]).unwrap(), "linux/amd64");
        assert!(choose(&["foreign"]).unwrap_err().to_string().contains("no variant for linux/amd64"));
        assert!(choose(&["endless"]).unwrap_err().to_string().contains("nested indexes"));
    }
}
