//! What only the other crates of this workspace may use. It can change in any release.

use std::{io, path::Path};

use libprocess::wire::expose_methods;
use mesos_fetcher::internal::Progress;
use mesos_protocol::{
    container::Image,
    internal::images::{ImageDigest, Resolution},
};

use crate::provisioner::{Provisioner, Rootfs};

expose_methods! {
    pub trait ProvisionerInternal for Provisioner {
        fn provision_reporting(&self, container: &str, image: &Image, sandbox: &Path, progress: &Progress) -> impl Future<Output = io::Result<Rootfs>> + Send;
        fn resolve(&self, name: &str) -> impl Future<Output = Resolution> + Send;
    }

    pub trait RootfsInternal for Rootfs {
        fn digest(&self) -> Option<ImageDigest>;
    }
}
