//! Other systems as baselines.

use super::side::Side;
use crate::{
    rounds,
    suites::{batch::hyperqueue, isolation},
};

#[derive(Clone, Copy)]
pub(super) enum Peer {
    Erlang,
    Etcd,
    Nomad,
    Docker,
    HyperQueue,
    Xargs,
    ForkLoop,
}

/// The name of a round of this program.
#[derive(Clone, Copy)]
pub(super) enum PeerRound {
    Plain(&'static str),
    /// The round must be started in a network namespace.
    Isolated(&'static str),
}

impl Peer {
    fn name(self) -> &'static str {
        match self {
            Peer::Erlang => "Erlang",
            Peer::Etcd => "etcd",
            Peer::Nomad => "Nomad",
            Peer::Docker => "docker run",
            Peer::HyperQueue => "HyperQueue",
            Peer::Xargs => "xargs",
            Peer::ForkLoop => "fork+exec",
        }
    }

    /// Returns whether the peer is installed, and warns if it is not.
    pub(super) fn check_installed(self, figure: &str) -> bool {
        let program = match self {
            Peer::Erlang => "erl",
            Peer::Etcd => "etcd",
            Peer::Nomad => "nomad",
            Peer::Docker => "dockerd",
            Peer::Xargs => "xargs",
            Peer::HyperQueue => return hyperqueue::check_installed(),
            Peer::ForkLoop => return true,
        };
        let is_installed = rounds::is_on_path(program);
        if !is_installed {
            eprintln!("{figure}: no comparison with {}, because {program} is not on PATH", self.name());
        }
        is_installed
    }

    pub(super) fn side(self, round: PeerRound, size: u64) -> Side {
        let side = Side::new(self.name(), move || match round {
            PeerRound::Plain(name) => rounds::run(&rounds::ours(&[name, &size.to_string()])?),
            PeerRound::Isolated(name) => isolation::run(name, size).map_err(|error| error.to_string()),
        });
        match self {
            // Their rounds are too slow to repeat within ten minutes.
            Peer::Nomad | Peer::HyperQueue => side.only_once(),
            _ => side,
        }
    }
}
