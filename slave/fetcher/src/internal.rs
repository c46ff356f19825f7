//! What only the other crates of this workspace may use. It can change in any release.

use std::{collections::BTreeMap, fs::File, io, path::Path};

use libprocess::{
    os::process::{Account, Launch},
    wire::expose_methods,
};
use mesos_protocol::task::Uri;

use crate::Fetcher;
pub use crate::{
    progress::Progress,
    uploads::{UploadAccess, upload_mode},
};

pub mod docker {
    pub use crate::docker::*;
}

pub mod integrity {
    pub use crate::integrity::*;
}

pub mod objects {
    pub use crate::objects::*;
}

pub mod pipe {
    pub use crate::pipe::*;
}

pub mod programs {
    pub use crate::programs::*;
}

pub mod progress {
    pub use crate::progress::*;
}

pub fn display_uri(uri: &Uri) -> String {
    crate::display_uri(uri)
}

pub async fn run_reporting(launch: Launch, input: Vec<u8>, stdout: File, progress: &crate::Progress) -> io::Result<()> {
    crate::subprocess::run_reporting(launch, input, stdout, progress).await
}

pub fn memory_file(content: &[u8]) -> io::Result<File> {
    crate::subprocess::memory_file(content)
}

pub fn tail(file: &File, limit: u64) -> io::Result<Vec<u8>> {
    crate::subprocess::tail(file, limit)
}

expose_methods! {
    pub trait FetcherInternal for Fetcher {
        fn download(&self, uri: &Uri, sandbox: &Path, user: Option<&Account>, uploads: Option<&UploadAccess>, aws_keys: BTreeMap<String, String>, progress: &Progress) -> impl Future<Output = io::Result<()>> + Send;
        fn count_success(&self, uris: &[Uri]);
    }
}
