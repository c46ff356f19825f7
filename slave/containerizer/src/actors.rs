//! The actors that run containers.
//!
//! ```text
//!  containers (one_for_one)
//!   ├─ fetcher ───────── download(N)      one for each URI that is being fetched
//!   ├─ provisioner ───── pull(N)          one for each image that is being pulled or mounted
//!   └─ containerizer ─── container(ID)    one for each container that has not exited
//! ```
//!
//! A container's actor owns its state, and publishes each change in the table. The table outlives all actors. So a failed
//! actor's successor continues where it stopped, and the container's processes notice nothing.

mod client;
mod container;
mod containerizer;
pub(crate) mod isolators;
pub(crate) mod recovery;
pub(crate) mod table;
mod transfers;

use libprocess::{SupervisorBuilder, prelude::*};

pub use self::{
    client::Client,
    containerizer::Command,
    isolators::start_isolators,
    transfers::{Progress, Subject, Transfer, Transfers},
};
use self::{containerizer::Containerizer, transfers::Downloader};

/// How long containers may take to end with the containerizer.
const SHUTDOWN_TIMEOUT: std::time::Duration = secs(10);

/// Starts the actors below a new supervisor, and returns the containerizer. `prefix` goes before their names.
///
/// # Errors
/// A name is taken, or the node is shutting down.
pub async fn start(supervisor: SupervisorBuilder, prefix: &str, client: &Client) -> Result<Pid<Command>, SpawnError> {
    let fetcher = format!("{prefix}fetcher");
    let provisioner = format!("{prefix}provisioner");
    let args = containerizer::Args { client: client.clone(), fetcher: fetcher.clone(), provisioner: provisioner.clone() };
    // The backoff keeps the restart rate below the intensity.
    supervisor
        .intensity(100, mins(1))
        .backoff(millis(50)..=secs(10))
        .with::<Downloader>(fetcher, Subject::File, |child| child)
        .with::<Downloader>(provisioner, Subject::Image, |child| child)
        .with::<Containerizer>(format!("{prefix}containerizer"), args, |child| child.shutdown(SHUTDOWN_TIMEOUT))
        .start()
        .await?;
    client.table.actors().map(|(_, containerizer)| containerizer).ok_or(SpawnError::ShuttingDown)
}
