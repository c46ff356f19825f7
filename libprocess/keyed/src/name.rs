//! The name of a keyed type, together with the type of its messages.

use std::{fmt, marker::PhantomData, net::SocketAddr};

use libprocess::{Durable, prelude::*};

use crate::{Config, Keyed, Keys, config::is_valid_name};

/// Names a keyed type whose actors take `M`. Declare it once, beside the messages, and use it to start the type, to send to it
/// and to connect to it. Then a mistyped name or a wrong message does not compile.
///
/// ```
/// # use libprocess::{Durable, prelude::*};
/// # use libprocess_keyed::{Commit, KeyedName};
/// #[derive(Debug, Serialize, Deserialize, Wire)]
/// #[wire(name = "bank.message", version = 1)]
/// enum Message {
///     Credit(u64),
/// }
///
/// const ACCOUNTS: KeyedName<Message> = KeyedName::new("account");
///
/// # async fn example<Account: Durable<Args = (), Message = Message>>(node: &Node) -> Result<Commit<Account>, Exit> {
/// ACCOUNTS.start::<Account>(node).await?;
/// let commit = Commit::new().send_to(ACCOUNTS, "bob", Message::Credit(30));
/// # Ok(commit) }
/// ```
///
/// Any other message is refused by the compiler:
///
/// ```compile_fail,E0308
/// # use libprocess::{Durable, prelude::*};
/// # use libprocess_keyed::{Commit, KeyedName};
/// # #[derive(Debug, Serialize, Deserialize, Wire)] #[wire(name = "a", version = 1)] enum Message { Credit(u64) }
/// # #[derive(Debug, Serialize, Deserialize, Wire)] #[wire(name = "b", version = 1)] enum Event { Credited(u64) }
/// # const ACCOUNTS: KeyedName<Message> = KeyedName::new("account");
/// # fn example<A: Durable<Message: Wire>>() -> Commit<A> {
/// Commit::new().send_to(ACCOUNTS, "bob", Event::Credited(30))
/// # }
/// ```
pub struct KeyedName<M> {
    text: &'static str,
    message: PhantomData<fn(M) -> M>,
}

impl<M> KeyedName<M> {
    /// `text` names the type in URLs, in commands such as `mesos keys list bank/account`, and on disk. To change it later, see
    /// [`Config::stored_as`].
    ///
    /// # Panics
    /// Unless it has 1 to 64 letters, digits, `-` and `_`. In a constant, that is a compile error.
    ///
    /// ```compile_fail,E0080
    /// const ACCOUNTS: libprocess_keyed::KeyedName<()> = libprocess_keyed::KeyedName::new("bank/account");
    /// # let _ = ACCOUNTS.as_str();
    /// ```
    pub const fn new(text: &'static str) -> Self {
        assert!(is_valid_name(text), "invalid name for a keyed type; use up to 64 letters, digits, - and _");
        KeyedName { text, message: PhantomData }
    }

    /// The name, for the functions that take a string.
    pub const fn as_str(self) -> &'static str {
        self.text
    }
}

impl<M: Wire> KeyedName<M> {
    /// Starts this node's share of the type, with `A` as the actor of each key.
    ///
    /// # Errors
    /// See [`Keyed::start`].
    pub async fn start<A: Durable<Args = (), Message = M>>(self, node: &Node) -> Result<Keyed<A>, Exit> {
        Keyed::start(node, self.text).await
    }

    /// Like [`KeyedName::start`], with settings, and with arguments that each actor gets a clone of.
    pub async fn start_with<A: Durable<Message = M>>(
        self,
        node: &Node,
        args: A::Args,
        config: Config,
    ) -> Result<Keyed<A>, Exit> {
        Keyed::start_with(node, self.text, args, config).await
    }

    /// A client of the type outside Mesos, which finds the instances through any of `seeds`. See [`Keys::connect`].
    pub async fn connect(self, node: &Node, seeds: Vec<SocketAddr>) -> Result<Keys<M>, Exit> {
        Keys::connect(node, self.text, seeds).await
    }

    /// The keys of the type, on a node that has started it. An actor uses this to call other keys.
    pub async fn local(self, node: &Node) -> Result<Keys<M>, Exit> {
        Keys::local(node, self.text).await
    }
}

impl<M> Clone for KeyedName<M> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<M> Copy for KeyedName<M> {}

impl<M> fmt::Debug for KeyedName<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("KeyedName").field(&self.text).finish()
    }
}

impl<M> fmt::Display for KeyedName<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text)
    }
}
