//! Pulls, stores and mounts container images.
//!
//! ```text
//!   Provisioner ── starts ──▶ puller process ◀── registry or archive
//!        │                         │ verifies and unpacks layers
//!        │                         ▼
//!        └── leases layers ──▶   store ── overlayfs or copy ──▶ WORK_DIR/provisioner/CONTAINER/N/rootfs
//! ```
//!
//! Several agents can share a store. A layer appears there only when it is complete, and stays while a container leases it.

mod archive;
mod backend;
mod config;
mod credentials;
mod digest;
mod flags;
mod layer;
mod manifest;
mod name;
mod provisioner;
mod pull;
mod registry;
mod store;

pub use config::{ImageConfig, resolve_user};
pub use credentials::DockerConfig;
pub use flags::ImageFlags;
pub use provisioner::{PULL_LOG, Provisioner, Rootfs};
pub use pull::main;
