//! How a job or a stack keeps to one image although its tag moves.
//!
//! The first task has a [fresh](fresh_container) container, so its agent resolves the tag. The agent reports the
//! [`ImageDigest`] in the task's status updates, and the scheduler [pins](ImageDigest::pin) the later tasks to it.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{
    container::{ContainerInfo, ContainerKind, Image, ImageSource},
    labels::StatusLabel,
    status::TaskStatus,
};

const ARCHIVE_PREFIX: &str = "archive:";

/// Identifies the content of an image.
///
/// For an image from a registry, this is the digest of its manifest or index: `sha256:HEX`. For one from an archive, it is
/// `archive:` and the digest of its configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ImageDigest(String);

/// An agent's reply to `GET /containerizer/programs?image=NAME`, as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Resolution {
    /// What the name means now.
    Found(ImageDigest),
    /// Why the registry or the archive could not tell.
    Failed(String),
    /// The agent runs no images.
    Disabled,
}

impl ImageDigest {
    /// For an image from a registry.
    pub fn of_manifest(digest: &impl fmt::Display) -> ImageDigest {
        ImageDigest(digest.to_string())
    }

    /// For an image from an archive.
    pub fn of_archive(configuration: &impl fmt::Display) -> ImageDigest {
        ImageDigest(format!("{ARCHIVE_PREFIX}{configuration}"))
    }

    /// The image that a task runs in. Agents of release 0.6.0 do not report it.
    pub fn reported_in(status: &TaskStatus) -> Option<ImageDigest> {
        status.labels.get(StatusLabel::ImageDigest.key()).map(|text| ImageDigest(text.to_owned()))
    }

    /// Whether any agent can get the image by this digest. An archive is found only by its tag.
    pub fn is_pullable(&self) -> bool {
        !self.0.starts_with(ARCHIVE_PREFIX)
    }

    /// Makes a [fresh](fresh_container) container run this image, if that is [pullable](Self::is_pullable).
    pub fn pin(&self, container: &mut ContainerInfo) {
        if let Some(Image { source: ImageSource::Docker { name, .. }, cached }) = &mut container.image
            && is_tag(name)
            && self.is_pullable()
        {
            *name = format!("{name}@{self}");
            *cached = true;
        }
    }
}

impl fmt::Display for ImageDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Whether an image's name can change its meaning, because it has no digest.
pub fn is_tag(name: &str) -> bool {
    !name.contains('@')
}

/// A container that runs what `name` means when its agent launches it.
pub fn fresh_container(name: &str) -> ContainerInfo {
    let image = Image { source: ImageSource::Docker { name: name.to_owned(), config: None }, cached: !is_tag(name) };
    ContainerInfo { image: Some(image), ..ContainerInfo::new(ContainerKind::Mesos) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_registry_digest_replaces_a_tag() {
        let pinned = |name, digest: ImageDigest| {
            let mut container = fresh_container(name);
            digest.pin(&mut container);
            let Some(Image { source: ImageSource::Docker { name, .. }, cached }) = container.image else { unreachable!() };
            (name, cached)
        };
        assert_eq!(pinned("app:1", ImageDigest::of_manifest(&"sha256:a")), ("app:1@sha256:a".to_owned(), true));
        assert_eq!(pinned("app:1", ImageDigest::of_archive(&"sha256:a")), ("app:1".to_owned(), false));
        assert_eq!(pinned("app@sha256:b", ImageDigest::of_manifest(&"sha256:a")), ("app@sha256:b".to_owned(), true));
    }
}
