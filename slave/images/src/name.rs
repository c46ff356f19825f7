//! Image names. A name without a host keeps none, so that `--docker_registry` can supply it.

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

/// The host without its port, if it is a loopback address.
pub(crate) fn loopback_name(host: &str) -> Option<&str> {
    let name = host.split_once(':').map_or(host, |(name, _)| name);
    (name == "localhost" || name.parse().is_ok_and(|ip: Ipv4Addr| ip.is_loopback())).then_some(name)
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

    /// The name under which the image is found when the tag has moved.
    pub(crate) fn with_digest(&self, digest: Digest) -> Name {
        Name { digest: Some(digest), ..self.clone() }
    }

    /// Where to pull from, given `--docker_registry`. A directory serves all names.
    pub(crate) fn origin(&self, default: Option<&Origin>) -> Origin {
        match (self.host.as_deref().map(canonical_host), default) {
            (None, Some(origin)) | (_, Some(origin @ Origin::Directory(_))) => origin.clone(),
            (Some(own), Some(origin @ Origin::Registry { host, .. })) if own == host => origin.clone(),
            (host, _) => {
                let host = host.unwrap_or(DOCKER_HUB);
                Origin::Registry { host: host.into(), tls: loopback_name(host).is_none() && !host.ends_with(":80") }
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
    use proptest::{option, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn valid_names_are_split_into_their_parts(
            host in option::of("(localhost|[a-zA-Z0-9]{1,5}\\.[a-z0-9]{1,3})(:[0-9]{1,5})?|[a-z]{1,5}:[0-9]{1,5}"),
            repository in "[a-z0-9]{1,4}(_[a-z0-9]|-[a-z0-9])?(/[a-z0-9]{1,4}([._-][a-z0-9]{1,4})?){0,3}",
            tag in option::of("[a-zA-Z0-9_][a-zA-Z0-9_.-]{0,12}"),
            digest in option::of("sha256:[0-9a-f]{64}"),
        ) {
            let text = [
                host.as_ref().map(|host| format!("{host}/")),
                Some(repository.clone()),
                tag.as_ref().map(|tag| format!(":{tag}")),
                digest.as_ref().map(|digest| format!("@{digest}")),
            ];
            let name = Name::parse(&String::from_iter(text.into_iter().flatten())).unwrap();
            let digest = digest.map(|digest| Digest::try_from(digest).unwrap());
            prop_assert_eq!(&name, &Name { host, repository, tag: tag.unwrap_or("latest".into()), digest });
            prop_assert_eq!(Name::parse(&name.to_string()).unwrap().to_string(), name.to_string());
        }

        /// A name becomes part of a URL, and of a path below `--docker_registry`.
        #[test]
        fn accepted_names_stay_inside_their_url_and_directory(text in "([ab1]{1,2}|[./:]|[ab1/]|\\.\\.|[-@?#%A \\\\]|\\PC){0,6}") {
            let Ok(name) = Name::parse(&text) else { return Ok(()) };
            let shown = name.to_string();
            prop_assert!(shown.split('/').all(|part| !matches!(part, "" | "." | "..")), "{}", shown);
            let path = format!("/v2/{}/manifests/{}", name.repository, name.tag);
            let host = name.host.as_deref().unwrap_or(DOCKER_HUB);
            if let Ok(url) = reqwest::Url::parse(&format!("https://{host}{path}")) {
                prop_assert_eq!((url.path(), url.username(), url.query()), (path.as_str(), "", None));
            }
            prop_assert_eq!(Name::parse(&shown).unwrap(), name);
        }
    }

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
