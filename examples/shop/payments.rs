//! The outside payment service. Orders use it through a trait, so that tests can replace it.

use std::{sync::Arc, time::Duration};

use libprocess::{http, prelude::*};
use tokio::sync::Semaphore;

use crate::order::Item;

/// Further orders wait for their turn, where they do not time out. If too many wait, carts refuse checkouts.
const MAX_CONCURRENT_CHARGES: usize = 16;
const TIMEOUT: Duration = secs(10);

#[derive(Serialize)]
pub(crate) struct Charge {
    /// The service takes each id once, and repeats its first verdict.
    pub(crate) id: String,
    pub(crate) order_id: String,
    pub(crate) items: Vec<Item>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Verdict {
    Accepted,
    Declined,
}

pub(crate) trait Payments: Clone + Send + Sync + 'static {
    /// After an error, the customer may or may not have been charged.
    fn charge(&self, charge: Charge) -> impl Future<Output = Result<Verdict, Exit>> + Send;
}

/// Posts each charge as JSON to `/charges`.
#[derive(Clone)]
pub(crate) struct HttpPayments {
    client: http::Client,
    url: String,
    slots: Arc<Semaphore>,
}

impl HttpPayments {
    pub(crate) fn new(url: String) -> Result<Self, Exit> {
        let slots = Arc::new(Semaphore::new(MAX_CONCURRENT_CHARGES));
        Ok(HttpPayments { client: http::Client::start()?, url, slots })
    }
}

impl Payments for HttpPayments {
    async fn charge(&self, charge: Charge) -> Result<Verdict, Exit> {
        let _slot = self.slots.acquire().await?;
        let response = self.client.request(&self.url, http::Request::post("/charges", &charge), TIMEOUT).await?;
        match response.status {
            200 => Ok(Verdict::Accepted),
            402 => Ok(Verdict::Declined),
            status => Err(Exit::failed(format!("the payment service responded with status {status}"))),
        }
    }
}
