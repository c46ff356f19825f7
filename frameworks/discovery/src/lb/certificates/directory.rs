//! This balancer's copies of the certificates. HAProxy loads the whole directory, and it serves them while the masters are down.

use std::{
    fs::{self, DirBuilder},
    io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use libprocess::os::{Durability, FileAccess, replace_file_via};

use super::{Domain, Error, records::Certificate};

#[derive(Clone, Debug)]
pub(in crate::lb) struct Directory(PathBuf);

fn unwritable(path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |cause| Error::File { path: path.to_owned(), cause }
}

impl Directory {
    pub(in crate::lb) fn beside(haproxy_config: &Path) -> Directory {
        let path = haproxy_config.with_added_extension("certs");
        Directory(std::path::absolute(&path).unwrap_or(path))
    }

    pub(in crate::lb) fn path(&self) -> &Path {
        &self.0
    }

    fn file(&self, domain: &Domain) -> PathBuf {
        self.0.join(format!("{domain}.pem"))
    }

    /// HAProxy refuses a directory without a certificate.
    pub(in crate::lb) fn has_files(&self) -> bool {
        fs::read_dir(&self.0).is_ok_and(|mut entries| entries.next().is_some())
    }

    /// Creates the directory, and removes the certificates of other domains and those that are damaged.
    pub(in crate::lb) fn prepare(&self, domains: &[Domain]) -> Result<(), Error> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.0).map_err(unwritable(&self.0))?;
        let kept =
            Vec::from_iter(domains.iter().filter(|domain| self.read(domain).is_some()).map(|domain| self.file(domain)));
        for entry in fs::read_dir(&self.0).map_err(unwritable(&self.0))? {
            let path = entry.map_err(unwritable(&self.0))?.path();
            if !kept.contains(&path) {
                fs::remove_file(&path).map_err(unwritable(&path))?;
            }
        }
        Ok(())
    }

    pub(super) fn read(&self, domain: &Domain) -> Option<Certificate> {
        Certificate::from_pem(fs::read_to_string(self.file(domain)).ok()?)
    }

    /// Stores the masters' certificate, unless it is about to be renewed and this balancer has a better one. That happens after
    /// the masters were restored from a backup.
    pub(super) fn install(&self, domain: &Domain, shared: &Certificate, now: u64) -> Result<(), Error> {
        if let Some(own) = self.read(domain) {
            let is_better = shared.validity.is_due(now) && own.validity.expires > shared.validity.expires;
            if own == *shared || is_better {
                return Ok(());
            }
        }
        // Outside the directory, where HAProxy cannot find it half written.
        let temporary = self.0.with_added_extension("new");
        let file = self.file(domain);
        replace_file_via(&file, &temporary, shared.pem.as_bytes(), FileAccess::Private, Durability::Synced)
            .map_err(unwritable(&file))?;
        tracing::info!(%domain, "installed a certificate that {}", shared.validity.describe_expiry(now));
        Ok(())
    }
}
