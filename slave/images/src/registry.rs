//! Reads an image from a registry. The client library verifies the digests of manifests and blobs.

use std::{
    fs::File,
    io::{self, Read, Seek, Write},
    path::Path,
};

use futures_util::StreamExt;
use mesos_fetcher::context;
use oci_client::{
    Client, Reference, RegistryOperation,
    client::{ClientConfig, ClientProtocol},
    errors::{OciDistributionError, OciErrorCode},
    manifest::{OciDescriptor, OciManifest},
    secrets::RegistryAuth,
};
use tokio::runtime::Runtime;

use crate::{
    digest::Digest,
    name::DOCKER_HUB,
    pull::{JSON_MAX, Request, Source, for_this_platform},
};

pub(crate) struct Registry {
    client: Client,
    reference: Reference,
    auth: RegistryAuth,
    runtime: Runtime,
}

impl Registry {
    pub(crate) fn connect(host: &str, tls: bool, request: &Request) -> io::Result<Registry> {
        let name = &request.name;
        let prefix = if host == DOCKER_HUB && !name.repository.contains('/') { "library/" } else { "" };
        let repository = format!("{prefix}{}", name.repository);
        let reference = match &name.digest {
            Some(digest) => Reference::with_digest(host.into(), repository, digest.to_string()),
            None => Reference::with_tag(host.into(), repository, name.tag.clone()),
        };
        let config = ClientConfig {
            protocol: if tls { ClientProtocol::Https } else { ClientProtocol::Http },
            connect_timeout: request.stall_timeout,
            read_timeout: request.stall_timeout,
            ..ClientConfig::default()
        };
        let registry = Registry {
            client: Client::try_from(config).map_err(context("cannot set up TLS (is ca-certificates installed?)"))?,
            reference,
            auth: request
                .login
                .clone()
                .map_or(RegistryAuth::Anonymous, |(user, password)| RegistryAuth::Basic(user, password)),
            runtime: tokio::runtime::Builder::new_current_thread().enable_all().build()?,
        };
        registry.call(registry.client.auth(&registry.reference, &registry.auth, RegistryOperation::Pull))?;
        Ok(registry)
    }

    /// Errors omit unexpected response bodies: the task chooses the host, and must not read other services through the agent.
    fn call<T>(&self, request: impl Future<Output = Result<T, OciDistributionError>>) -> io::Result<T> {
        use OciDistributionError::*;
        let registry = format!("the registry {}", self.reference.registry());
        let is_missing = |code: &OciErrorCode| matches!(code, OciErrorCode::ManifestUnknown | OciErrorCode::NameUnknown);
        self.runtime.block_on(request).map_err(|error| match error {
            AuthenticationFailure(_) | UnauthorizedError { .. } => io::Error::other(format!(
                "{registry} denied access; check the image name and the credentials (the image's config or --docker_config)"
            )),
            RegistryError { envelope, .. } if envelope.errors.iter().any(|error| is_missing(&error.code)) => {
                io::Error::other(format!("not found in {registry}; check the name and tag"))
            }
            ServerError { code, .. } => io::Error::other(format!("{registry} replied with HTTP status {code}")),
            RequestError(error) => context(format!("cannot reach {registry}"))(error.without_url()),
            other => context(registry)(other),
        })
    }

    fn download(&self, blob: &OciDescriptor, target: &mut dyn Write, progress: &mut dyn FnMut(u64)) -> io::Result<()> {
        // Passing only the digest ignores the descriptor's foreign URLs.
        let digest = Digest::try_from(blob.digest.clone())?.to_string();
        let mut stream = self.call(self.client.pull_blob_stream(&self.reference, digest.as_str()))?;
        let mut received = 0;
        while let Some(chunk) = self.runtime.block_on(stream.next()) {
            let chunk = chunk.map_err(context(format_args!("the download from {} failed", self.reference.registry())))?;
            received += chunk.len() as u64;
            if received > blob.size.unsigned_abs() {
                return Err(io::Error::other(format!("{digest} is larger than the {} bytes in the manifest", blob.size)));
            }
            target.write_all(&chunk)?;
            progress(received);
        }
        Ok(())
    }
}

impl Source for Registry {
    fn image(&self) -> io::Result<(Vec<u8>, Vec<OciDescriptor>)> {
        let (mut manifest, _) = self.call(self.client.pull_manifest(&self.reference, &self.auth))?;
        if let OciManifest::ImageIndex(index) = &manifest {
            let reference = self.reference.clone_with_digest(for_this_platform(&index.manifests)?.to_string());
            (manifest, _) = self.call(self.client.pull_manifest(&reference, &self.auth))?;
        }
        let OciManifest::Image(manifest) = manifest else {
            return Err(io::Error::other("nested indexes are not supported"));
        };
        if manifest.config.size.unsigned_abs() > JSON_MAX {
            return Err(io::Error::other(format!("its configuration is larger than {JSON_MAX} bytes")));
        }
        let mut configuration = Vec::new();
        self.download(&manifest.config, &mut configuration, &mut |_| {})?;
        Ok((configuration, manifest.layers))
    }

    fn layer(&self, blob: &OciDescriptor, scratch: &Path, progress: &mut dyn FnMut(u64)) -> io::Result<Box<dyn Read>> {
        let mut file: File = tempfile::tempfile_in(scratch)?;
        self.download(blob, &mut file, progress)?;
        file.rewind()?;
        Ok(Box::new(file))
    }
}
