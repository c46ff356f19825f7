//! The agent's image flags.

use std::path::PathBuf;

use clap::ArgAction;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    backend::Backend,
    credentials::DockerConfig,
    name::{Name, canonical_host},
};

/// Configuration of the [`Provisioner`](crate::Provisioner).
#[derive(clap::Args, Clone, Debug)]
pub struct ImageFlags {
    /// Set to `docker` to run Docker and OCI images without a Docker daemon. Needs root.
    #[arg(long = "image_providers", env = "MESOS_IMAGE_PROVIDERS", value_name = "LIST", value_parser = parse_providers)]
    image_providers: Option<String>,

    /// How to build root file systems from layers [default: overlay where it works, otherwise copy].
    #[arg(long = "image_provisioner_backend", env = "MESOS_IMAGE_PROVISIONER_BACKEND", value_name = "BACKEND")]
    pub(crate) image_provisioner_backend: Option<Backend>,

    /// When to remove unused images: JSON or a file with image_disk_headroom (0.1) and excluded_images.
    #[arg(long = "image_gc_config", env = "MESOS_IMAGE_GC_CONFIG", value_name = "JSON", default_value = "{}",
          value_parser = parse_gc)]
    pub(crate) image_gc_config: GcConfig,

    /// Registry URL for image names without a host, or a directory of NAME:TAG.tar archives [default: Docker Hub].
    #[arg(long = "docker_registry", env = "MESOS_DOCKER_REGISTRY", value_name = "URL", value_parser = parse_registry)]
    pub(crate) docker_registry: Option<Origin>,

    /// Directory for pulled images. Agents can share it [default: WORK_DIR/store].
    #[arg(long = "docker_store_dir", env = "MESOS_DOCKER_STORE_DIR", value_name = "DIR")]
    pub(crate) docker_store_dir: Option<PathBuf>,

    /// Registry credentials: the path or the content of a Docker config.json.
    #[arg(long = "docker_config", env = "MESOS_DOCKER_CONFIG", value_name = "JSON", hide_env_values = true,
          value_parser = parse_config)]
    docker_config: Option<DockerConfig>,

    /// Ignore the entry point, environment, working directory and user of images.
    #[arg(long = "docker_ignore_runtime", env = "MESOS_DOCKER_IGNORE_RUNTIME", value_name = "BOOL", default_value_t = false,
          num_args = 0..=1, default_missing_value = "true", action = ArgAction::Set)]
    pub(crate) docker_ignore_runtime: bool,
}

impl ImageFlags {
    /// Whether `--image_providers` is set.
    pub fn is_enabled(&self) -> bool {
        self.image_providers.as_deref() == Some("docker")
    }

    /// Enables images, with `store_dir` as the default of `--docker_store_dir`.
    pub fn enable(&mut self, store_dir: Option<PathBuf>) {
        self.image_providers = Some("docker".into());
        self.docker_store_dir = self.docker_store_dir.take().or(store_dir);
    }

    /// `--docker_config`.
    pub fn docker_config(&self) -> Option<&DockerConfig> {
        self.docker_config.as_ref()
    }
}

/// Where images come from.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Origin {
    Registry { host: String, tls: bool },
    Directory(PathBuf),
}

#[derive(Clone, Debug)]
pub(crate) struct GcConfig {
    pub(crate) headroom: f64,
    pub(crate) excluded: Vec<Name>,
}

fn parse_providers(text: &str) -> Result<String, &'static str> {
    match text.trim().to_lowercase().as_str() {
        name @ ("" | "docker") => Ok(name.into()),
        _ => Err("only `docker` is supported, which covers OCI images too"),
    }
}

fn parse_registry(text: &str) -> Result<Origin, &'static str> {
    match text.trim_end_matches('/').split_once("://").unwrap_or(("https", text)) {
        _ if text.starts_with('/') => Ok(Origin::Directory(text.into())),
        (scheme @ ("http" | "https"), host) if !host.is_empty() && !host.contains(['/', '@']) && !host.starts_with('.') => {
            Ok(Origin::Registry { host: canonical_host(host).into(), tls: scheme == "https" })
        }
        _ => Err("expected https://HOST[:PORT], http://HOST[:PORT] or an absolute path"),
    }
}

fn inline_or_file(text: &str) -> Result<Vec<u8>, String> {
    if text.trim_start().starts_with('{') {
        return Ok(text.into());
    }
    std::fs::read(text.strip_prefix("file://").unwrap_or(text)).map_err(|error| format!("cannot read the file: {error}"))
}

fn parse_config(text: &str) -> Result<DockerConfig, String> {
    DockerConfig::parse(&inline_or_file(text)?).map_err(|error| error.to_string())
}

fn parse_gc(text: &str) -> Result<GcConfig, String> {
    #[derive(Deserialize)]
    struct Json {
        image_disk_headroom: Option<f64>,
        #[serde(default)]
        excluded_images: Vec<Value>,
    }
    let json: Json = serde_json::from_slice(&inline_or_file(text)?).map_err(|error| error.to_string())?;
    let headroom = json.image_disk_headroom.unwrap_or(0.1);
    if !(0.0..=1.0).contains(&headroom) {
        return Err("image_disk_headroom must be from 0 to 1".into());
    }
    let names = json.excluded_images.iter().map(|image| image.as_str().or(image["docker"]["name"].as_str()));
    let excluded: std::io::Result<_> = names.map(|name| Name::parse(name.unwrap_or_default())).collect();
    Ok(GcConfig { headroom, excluded: excluded.map_err(|error| format!("excluded_images: {error}"))? })
}
