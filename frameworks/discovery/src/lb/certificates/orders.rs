//! Orders one certificate under the balancers' lease.
//!
//! A balancer holds the lease only for an order, because the others may have other domains.

use std::time::Duration;

use libprocess::{
    Node,
    time::{hours, mins, secs},
};
use mesos_access::balancers::{BalancerSecret, MAX_ITEMS, Put};
use mesos_driver::state::{self, StateError, Store};
use serde_json::json;

use super::{
    Domain, Error,
    authority::Authority,
    keeper::ROUND_PERIOD,
    masters::Masters,
    records::{self, Account, Attempts, Certificate, Names, next_order},
};

const LEASE_TTL: Duration = secs(20);
const ORDER_TIMEOUT: Duration = mins(4);
/// After this time, every balancer answers the challenges of a new account.
const ACCOUNT_DELAY: Duration = ROUND_PERIOD.saturating_mul(3);
/// No balancer has the domain of an attempt that has been overdue for this long.
const ATTEMPT_RETENTION: Duration = hours(7 * 24);

#[derive(Clone)]
pub(super) struct Orderer {
    pub(super) node: Node,
    pub(super) masters: Masters,
    pub(super) authority: Authority,
    pub(super) names: Names,
    pub(super) domains: Vec<Domain>,
    /// This balancer's name.
    pub(super) holder: String,
}

impl Orderer {
    fn now(&self) -> u64 {
        self.node.clock().since_epoch().as_secs()
    }

    /// Does nothing if another balancer is ordering. The failure of an order is stored, and is not returned.
    pub(super) async fn order_next(self) -> Result<(), Error> {
        let lease = match self.masters.store.try_acquire(&self.holder, LEASE_TTL).await {
            Err(state::Error::Rejected(StateError::LeaseHeld { .. })) => return Ok(()),
            acquired => acquired?,
        };
        self.order_with(lease.store()).await?;
        Ok(lease.release().await?)
    }

    async fn order_with(&self, store: &Store) -> Result<(), Error> {
        // The previous holder of the lease may have done the work.
        let shared = self.masters.shared(&self.names, &self.domains).await?;
        let attempts = self.masters.attempts().await?;
        let Some(domain) = next_order(&self.domains, &self.names, &shared, &attempts, self.now()) else { return Ok(()) };
        let key = self.names.attempt(domain);
        let mut attempt = attempts.get(&key).cloned().unwrap_or_default();
        attempt.begin(self.now());
        store.put(&key, json!(attempt).to_string()).await?;

        tracing::info!(%domain, "ordering a certificate");
        let ordered = self.node.within(ORDER_TIMEOUT, self.order(shared.account, domain)).await;
        let requested_delay = self.authority.take_requested_delay();
        match ordered.unwrap_or(Err(Error::TimedOut(ORDER_TIMEOUT))) {
            Ok(()) => {
                tracing::info!(%domain, "got a certificate");
                store.delete(&key).await?;
                self.remove_unused(store, shared.others, &attempts).await
            }
            Err(error) => {
                attempt.fail(&error, requested_delay, self.now());
                tracing::warn!(%domain, "cannot get a certificate: {error}");
                store.put(&key, json!(attempt).to_string()).await?;
                Ok(())
            }
        }
    }

    async fn order(&self, account: Option<Account>, domain: &Domain) -> Result<(), Error> {
        let account = match account {
            Some(account) => account,
            None => self.create_account().await?,
        };
        let certificate = self.authority.order(&account, domain).await?;
        let name = self.names.certificate(domain);
        self.masters.put(Put { name, value: certificate.encode(), if_absent: false }).await?;
        // This makes the next order wait, instead of following at once.
        if certificate.validity.is_due(self.now()) { Err(Error::DueAtOnce) } else { Ok(()) }
    }

    async fn create_account(&self) -> Result<Account, Error> {
        let account = self.authority.new_account().await?;
        let name = self.names.account();
        self.masters.put(Put { name, value: records::encode(&account), if_absent: true }).await?;
        self.node.sleep(ACCOUNT_DELAY).await;
        // A balancer that has lost the lease may have stored another one first.
        Ok(self.masters.shared(&self.names, &[]).await?.account.unwrap_or(account))
    }

    /// Removes the records of domains that no balancer renews any more.
    async fn remove_unused(&self, store: &Store, others: Vec<BalancerSecret>, attempts: &Attempts) -> Result<(), Error> {
        let now = self.now();
        for names in others.chunks(MAX_ITEMS) {
            for (name, value) in self.masters.read(names.to_vec()).await?.values {
                if Certificate::decode(&value).is_some_and(|certificate| certificate.validity.expires < now) {
                    self.masters.remove(&name).await?;
                }
            }
        }
        for (key, attempt) in attempts {
            if attempt.next.saturating_add(ATTEMPT_RETENTION.as_secs()) < now {
                store.delete(key).await?;
            }
        }
        Ok(())
    }
}
