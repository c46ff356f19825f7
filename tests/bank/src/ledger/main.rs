//! Wrote `tests/fixtures/0.5.0/keyed.tar.xz`. It stores every kind of data that release 0.5.0 has. Call it with `mesos call`.

mod account;
mod tally;

use libprocess::time::hours;
use mesos_keyed::{Config, Keyed};

fn main() -> std::process::ExitCode {
    mesos_keyed::main(async |node| {
        let accounts = Config::new().partitions(2).keep_idempotency_keys(hours(24 * 366));
        Keyed::<account::Account>::start_with(node, "account", (), accounts).await?.accept_json()?;
        Keyed::<tally::Tally>::start_with(node, "tally", (), Config::new().partitions(1)).await?.accept_json()
    })
}
