//! The authenticated origin of a request or message.

use libprocess::{Role, Sender, http::Request};
use serde::{Deserialize, Serialize};

/// Carries the [`Proof`] of a request that has passed the gate. HTTP clients cannot send this header name.
const PROOF: &str = ":caller-proof";

/// How a caller reached the node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Proof {
    #[default]
    Http,
    /// An enrolled node.
    Certificate,
    /// A holder of the cluster key, or any node of an `--insecure` cluster.
    Key,
    /// An HTTP client that a master has admitted, and whose request it passes on.
    Relayed,
}

impl Proof {
    fn of_node(role: Role, principal: Option<&str>) -> Proof {
        if principal.is_some() || role == Role::Executor { Proof::Certificate } else { Proof::Key }
    }

    fn name(self) -> &'static str {
        match self {
            Proof::Http => "http",
            Proof::Certificate => "certificate",
            Proof::Key => "key",
            Proof::Relayed => "relayed",
        }
    }

    fn recorded(request: &Request) -> Option<Proof> {
        let recorded = request.headers.get(PROOF)?;
        [Proof::Http, Proof::Certificate, Proof::Key, Proof::Relayed].into_iter().find(|proof| proof.name() == recorded)
    }
}

/// A principal, and how it was authenticated. The default is an anonymous HTTP client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caller {
    name: Option<String>,
    proof: Proof,
}

impl Caller {
    /// The caller of a request that has passed the node's gate.
    pub fn of(request: &Request) -> Caller {
        let name = request.principal.as_ref().and_then(|principal| principal.value.clone());
        Caller { name, proof: Proof::recorded(request).unwrap_or_default() }
    }

    /// The sender of a message. `name` is from [`Security::authenticate`](crate::security::Security::authenticate).
    pub fn of_sender(sender: &Sender, name: Option<&str>) -> Caller {
        Caller { name: name.map(str::to_owned), proof: Proof::of_node(sender.role, sender.principal()) }
    }

    /// A principal that was authenticated earlier.
    pub fn new(name: Option<&str>, holds_key: bool) -> Caller {
        Caller { name: name.map(str::to_owned), proof: if holds_key { Proof::Key } else { Proof::Http } }
    }

    /// The authenticated principal.
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// Whether it holds the cluster key. The policy cannot restrict such a caller, which could pose as a master.
    pub fn holds_key(&self) -> bool {
        self.proof == Proof::Key
    }

    /// Whether the masters have admitted it, so that their ACLs apply to it on every node.
    pub(crate) fn is_admitted_by_masters(&self) -> bool {
        matches!(self.proof, Proof::Certificate | Proof::Relayed)
    }

    pub(crate) fn is_relayed(&self) -> bool {
        self.proof == Proof::Relayed
    }

    /// For a master: gives `request` the caller of `original`, so that the receiving node applies that caller's rights.
    pub fn relay(original: &Request, mut request: Request) -> Request {
        let mut caller = Caller::of(original);
        if caller.proof == Proof::Http {
            caller.proof = Proof::Relayed;
        }
        caller.restore(&mut request);
        // The role and principal count only on the master's own node. Another node sets them from the connection.
        Request { role: Some(Role::Master), principal: original.principal.clone(), ..request }.on_behalf_of(original)
    }

    /// Makes this the caller of a request that a trusted node has forwarded. The principal is restored separately.
    pub fn restore(&self, request: &mut Request) {
        request.headers.insert(PROOF.to_owned(), self.proof.name().to_owned());
    }

    /// Records how a request arrived, in place of what its sender claims. A master relays the requests of others.
    pub(crate) fn record(request: &mut Request) {
        let proof = match request.role {
            None => Proof::Http,
            Some(Role::Master) if request.principal.is_some() => Proof::recorded(request).unwrap_or_default(),
            Some(Role::Master) => Proof::recorded(request).unwrap_or(Proof::Key),
            // With --insecure, a master has this role too.
            Some(Role::Anyone) if Proof::recorded(request) == Some(Proof::Relayed) => Proof::Relayed,
            Some(role) => Proof::of_node(role, request.peer_principal()),
        };
        request.headers.insert(PROOF.to_owned(), proof.name().to_owned());
    }
}
