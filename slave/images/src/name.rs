//! Image names. The OCI library's parser replaces a missing host with Docker Hub, which would defeat `--docker_registry`.

use std::{fmt, io, net::Ipv4Addr};

use serde::{Deserialize, Serialize};

use crate::{digest::Digest, flags::Origin};

pub(crate) const DOCKER_HUB: &str = "docker.io";

const NAME_MAX: usize = 512;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Name {
    pub(crate) host: Option<String>,
    pub(crate) repository: String,
    pub(crate) tag: String,
    pub(crate) digest: Option<Digest>,
}

/// Maps the aliases of Docker Hub to one name.
pub(crate) fn canonical_host(host: &str) -> &str {
    if matches!(host.strip_suffix(DOCKER_HUB), Some("index." | "registry-1.")) { DOCKER_HUB } else { host }
}

impl Name {
    pub(crate) fn parse(text: &str) -> io::Result<Name> {
        let (rest, digest) = text.split_once('@').map_or((text, None), |(rest, digest)| (rest, Some(digest)));
        let (host, rest) = match rest.split_once('/') {
            Some((host, rest)) if host == "localhost" || host.contains(['.', ':']) => (Some(host), rest),
            _ => (None, rest),
        };
        let (repository, tag) = rest.split_once(':').unwrap_or((rest, "latest"));
        let is_word = |word: &str| {
            word.starts_with(|c| c != '.' && c != '-')
                && word.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
        };
        let mut words = repository.split('/').chain([tag]).chain(host.into_iter().flat_map(|host| host.splitn(2, ':')));
        if text.len() > NAME_MAX || !words.all(is_word) || repository.contains(char::is_uppercase) {
            return Err(io::Error::other("invalid image name; expected [HOST/]repository[:TAG][@sha256:DIGEST]"));
        }
        let digest = digest.map(|digest| Digest::try_from(digest.to_owned())).transpose()?;
        Ok(Name { host: host.map(Into::into), repository: repository.into(), tag: tag.into(), digest })
    }

    /// Where to pull from, given `--docker_registry`. A directory serves all names.
    pub(crate) fn origin(&self, default: Option<&Origin>) -> Origin {
        match (self.host.as_deref().map(canonical_host), default) {
            (None, Some(origin)) | (_, Some(origin @ Origin::Directory(_))) => origin.clone(),
            (Some(own), Some(origin @ Origin::Registry { host, .. })) if own == host => origin.clone(),
            (host, _) => {
                let host = host.unwrap_or(DOCKER_HUB);
                let (name, port) = host.split_once(':').unwrap_or((host, ""));
                let is_loopback = name == "localhost" || name.parse().is_ok_and(|ip: Ipv4Addr| ip.is_loopback());
                Origin::Registry { host: host.into(), tls: !is_loopback && port != "80" }
            }
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(host) = &self.host {
            write!(f, "{host}/")?;
        }
        match &self.digest {
            Some(digest) => write!(f, "{}@{digest}", self.repository),
            None => write!(f, "{}:{}", self.repository, self.tag),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chooses_the_registry() {
        let registry = |host: &str, tls| Origin::Registry { host: host.into(), tls };
        let default = registry("mirror:5000", false);
        for (name, expected) in [
            ("team/app:1", default.clone()),
            ("mirror:5000/app", default.clone()),
            ("example.org/app", registry("example.org", true)),
            ("127.0.0.1:5000/app", registry("127.0.0.1:5000", false)),
        ] {
            assert_eq!(Name::parse(name).unwrap().origin(Some(&default)), expected);
        }
        assert_eq!(Name::parse("app").unwrap().origin(None), registry(DOCKER_HUB, true));
    }

    #[test]
    fn rejects_invalid_names() {
        for name in ["", "../a", "/a", "a/../b", "a/b:../c", "App", "a b", "-a", "a:", "a@sha256:12", "u:p@host/a", "a?b"] {
            assert!(Name::parse(name).is_err(), "{name}");
        }
    }
}
