//! Certificates and TLS settings for the node of a task. See [`crate::identity::tasks`].

use std::{io, time::Duration};

use super::{
    Authority, Configs,
    enrolment::{Grant, PublicKey},
};
use crate::{network::keys::ClusterKey, runtime::actor::certificate::TaskClaims};

/// The first word of the common name. It is not a role, so released nodes refuse the certificate.
pub(super) const TASK: &str = "task";

impl Grant {
    pub(crate) fn for_task(
        key: &ClusterKey,
        holder: &str,
        claims: &TaskClaims,
        public: &PublicKey,
        now: Duration,
        valid: Duration,
    ) -> io::Result<Grant> {
        let authority = Authority::of_cluster(key.bytes())?;
        let certificate = authority.sign(&format!("{TASK} {holder}"), &claims.uris(), public, now, valid)?.to_vec();
        Ok(Grant { certificate, issuer: authority.public, authorities: PublicKey::of_cluster(key)? })
    }
}

impl Configs {
    /// Extends an executor's settings to other peers than its agent. Without a grant, those peers still refuse the node.
    pub(crate) fn for_task(mut self, grant: Option<&Grant>, secret: &[u8; 32]) -> io::Result<Configs> {
        let agent = self.reader.only.take();
        let Some((grant, agent)) = grant.zip(agent) else { return Ok(self) };
        let own = Authority::of_node(secret)?;
        let trusted = grant.authorities.iter().map(|authority| authority.anchor(&own)).collect::<io::Result<Vec<_>>>()?;
        let configs = Configs::believing(&trusted, (grant.certificate.clone().into(), own.private()), None)?;
        Ok(Configs { to_agent: Some((agent, self.client)), ..configs })
    }
}
