//! Reads an image from a registry, through the OCI distribution API.

mod auth;

use std::{
    fs::File,
    io::{self, Seek, Write},
    path::Path,
};

use mesos_download::http::{self, Client, Failure};
use parking_lot::Mutex;
use reqwest::{
    Method, StatusCode, Url,
    blocking::Response,
    header::{ACCEPT, AUTHORIZATION},
};

use crate::{
    digest::{Digest, Hashing},
    manifest::{Descriptor, MEDIA_TYPES, Manifest},
    name::{DOCKER_HUB, loopback_name},
    pull::{Blob, Contents, JSON_MAX, Request, Source},
};

pub(crate) struct Registry<'a> {
    request: &'a Request,
    client: Client,
    /// As the user wrote it, for messages.
    host: &'a str,
    /// The scheme and the host.
    address: String,
    repository: String,
    /// The `Authorization` header that answered the last challenge.
    authorization: Mutex<Option<String>>,
}

impl<'a> Registry<'a> {
    pub(crate) fn connect(host: &'a str, tls: bool, request: &'a Request) -> io::Result<Registry<'a>> {
        let name = &request.name;
        let prefix = if host == DOCKER_HUB && !name.repository.contains('/') { "library/" } else { "" };
        let server = if host == DOCKER_HUB { "registry-1.docker.io" } else { host };
        // As in Docker, an image name on loopback may mean plain HTTP, or TLS with any certificate.
        let loopback = name.host.as_deref().and_then(loopback_name).filter(|_| !tls);
        let mut registry = Registry {
            request,
            client: Client::new(request.stall_timeout, loopback)?,
            host,
            address: format!("{}://{server}", if tls { "https" } else { "http" }),
            repository: format!("{prefix}{}", name.repository),
            authorization: Mutex::default(),
        };
        if loopback.is_some() {
            let ping = |scheme: &str| {
                let address = format!("{scheme}://{server}");
                registry.send(&format!("{address}/v2/"), None).map(|_| address)
            };
            registry.address = http::retry(|| ping("https").or_else(|_| ping("http")))?;
        }
        Ok(registry)
    }

    fn send(&self, url: &str, authorization: Option<&str>) -> Result<Response, Failure> {
        let mut request = self.client.request(Method::GET, url);
        if url.contains("/manifests/") {
            request = request.header(ACCEPT, MEDIA_TYPES);
        }
        if let Some(authorization) = authorization {
            // The client drops this header when it follows a redirect to another host.
            request = request.header(AUTHORIZATION, authorization);
        }
        self.client.send(request, &format!("cannot reach the registry {}", self.host))
    }

    /// Requests a path of the repository. Any request may be challenged, because tokens expire.
    fn get(&self, path: &str) -> Result<Response, Failure> {
        let url = format!("{}/v2/{}/{path}", self.address, self.repository);
        let authorization = self.authorization.lock().clone();
        let mut response = self.send(&url, authorization.as_deref())?;
        // A host that the registry redirects to must not get the login.
        let is_from_registry = Url::parse(&url).is_ok_and(|url| url.origin() == response.url().origin());
        if response.status() == StatusCode::UNAUTHORIZED
            && is_from_registry
            && let Some(authorization) = self.answer(response.headers())?
        {
            response = self.send(&url, Some(&authorization))?;
            *self.authorization.lock() = Some(authorization);
        }
        match response.status() {
            StatusCode::OK => Ok(response),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Err(self.denied()),
            StatusCode::NOT_FOUND if path.starts_with("manifests/") => {
                Err(io::Error::other(format!("not found in the registry {}; check the name and tag", self.host)).into())
            }
            _ => Err(Failure::status(&format!("the registry {}", self.host), &response)),
        }
    }

    fn denied(&self) -> Failure {
        let advice = "check the image name and the credentials (the image's config or --docker_config)";
        io::Error::other(format!("the registry {} denied access; {advice}", self.host)).into()
    }

    /// Copies a body of up to `limit` bytes.
    fn receive(
        &self,
        response: Response,
        target: &mut dyn Write,
        limit: u64,
        progress: &mut dyn FnMut(u64),
    ) -> Result<(), Failure> {
        let mut target = Limited { target, limit, written: 0, progress };
        self.client.receive(response, &mut target, &format!("the download from {} failed", self.host))
    }

    fn document(&self, response: Response) -> Result<Vec<u8>, Failure> {
        let mut bytes = Vec::new();
        self.receive(response, &mut bytes, JSON_MAX, &mut |_| {})?;
        Ok(bytes)
    }

    /// Reads the manifest with this digest, or else the one with the image's tag. Also returns its digest.
    fn manifest(&self, digest: Option<&Digest>) -> io::Result<(Manifest, Digest)> {
        let reference = digest.map_or(self.request.name.tag.clone(), Digest::to_string);
        http::retry(|| {
            let response = self.get(&format!("manifests/{reference}"))?;
            let announced = response.headers().get("docker-content-digest").and_then(|value| value.to_str().ok());
            let announced = announced.and_then(|text| Digest::try_from(text.to_owned()).ok());
            let bytes = self.document(response)?;
            let manifest = Manifest::parse(&bytes)?;
            let actual = Digest::of(&bytes);
            if let Some(expected) = digest.or(announced.as_ref()) {
                expected.verify(&actual)?;
            }
            Ok((manifest, actual))
        })
    }
}

impl Source for Registry<'_> {
    fn image(&self) -> io::Result<Contents> {
        // The digest of an index holds for agents of all architectures.
        let (top, top_digest) = self.manifest(self.request.name.digest.as_ref())?;
        let manifest = top.resolve(|digest| Ok(self.manifest(Some(digest))?.0))?;
        if manifest.config.size > JSON_MAX {
            return Err(io::Error::other(format!("its configuration is larger than {JSON_MAX} bytes")));
        }
        let digest = Digest::try_from(manifest.config.digest)?;
        let configuration = http::retry(|| self.document(self.get(&format!("blobs/{digest}"))?))?;
        digest.verify(&Digest::of(&configuration))?;
        Ok(Contents { manifest: Some(top_digest), configuration, layers: manifest.layers })
    }

    fn layer(&self, blob: &Descriptor, scratch: &Path, progress: &mut dyn FnMut(u64)) -> io::Result<Blob> {
        let digest = Digest::try_from(blob.digest.clone())?;
        let mut file: File = http::retry(|| {
            let mut file = tempfile::tempfile_in(scratch)?;
            self.receive(self.get(&format!("blobs/{digest}"))?, &mut file, blob.size, progress)?;
            Ok(file)
        })?;
        file.rewind()?;
        digest.verify(&Hashing::new(&file).finish()?)?;
        Ok(Blob { file, offset: 0, size: blob.size })
    }
}

/// Refuses more than `limit` bytes, and reports the bytes so far.
struct Limited<'a> {
    target: &'a mut dyn Write,
    limit: u64,
    written: u64,
    progress: &'a mut dyn FnMut(u64),
}

impl Write for Limited<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.written += bytes.len() as u64;
        if self.written > self.limit {
            return Err(io::Error::other(format!("the registry sent more than the expected {} bytes", self.limit)));
        }
        self.target.write_all(bytes)?;
        (self.progress)(self.written);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.target.flush()
    }
}
