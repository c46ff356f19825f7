//! What only the other crates of this workspace may use. It can change in any release.

use std::{net::SocketAddr, time::Duration};

use libprocess::{Exit, wire::expose_methods};

use crate::{Error, StateMachine, config::Config, replica::Replica};

pub mod table {
    pub use crate::{
        recovery::{RecoveredTable, recover_table},
        storage::SeedTable,
        table::*,
    };
}

expose_methods! {
    pub trait ConfigInternal for Config {
        fn require_state(self, advice: &'static str) -> Self;
        fn named(self, own: String, resolver: impl Fn(&str) -> Option<SocketAddr> + Send + Sync + 'static) -> Self;
        fn on_network_thread(self) -> Self;
        fn trust_commands(self) -> Self;
        fn compare_states(self) -> Self;
        fn table(self, config: table::TableConfig) -> Self;
    }

    pub trait ReplicaInternal for Replica<S> where [S: StateMachine] {
        fn failure(&self) -> Option<&Exit>;
        fn leading_term(&self) -> Option<u64>;
        fn lease_left(&self) -> Option<Duration>;
        fn queueing_delay(&self) -> Duration;
        fn committed_index(&self) -> impl Future<Output = Result<u64, Error>> + Send;
    }
}
