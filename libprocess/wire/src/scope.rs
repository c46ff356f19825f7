//! The node context needed to encode and decode PIDs and replies. The runtime enters a scope around each use of the codec.

use std::{
    any::{Any, TypeId},
    cell::RefCell,
    sync::{Arc, Weak},
    task::Waker,
    time::Duration,
};

use crate::{
    Address, AskError, LetGo, Token,
    pid::{Path, Pid, Runtime},
};

/// An incoming remote request that has no reply yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Asked {
    /// Identifies the request.
    pub token: Token,
    /// The count of lost nodes on arrival. Only a later loss cancels the request.
    pub losses: u64,
}

/// A request that left this node and waits for its reply.
pub trait Exported: Send {
    /// Completes the request with a reply or an error.
    fn complete(self: Box<Self>, result: Result<&[u8], AskError>);
    /// True while its caller waits.
    fn is_wanted(&self) -> bool;
}

/// A node, as seen by the codec.
pub trait Scope: Send + Sync + 'static {
    /// Adds a request to the bounded table of pending requests.
    ///
    /// # Errors
    /// [`AskError::Full`] when the table is full.
    fn export(&self, question: Box<dyn Exported>) -> Result<Token, AskError>;
    /// Cancels an outgoing request.
    fn give_up(&self, question: u64);
    /// Registers an incoming request.
    ///
    /// # Errors
    /// The sender may not make requests on behalf of the token's node.
    fn asked(&self, token: Token) -> Result<Asked, &'static str>;
    /// False once the caller has cancelled or its node is lost.
    fn is_wanted(&self, asked: &Asked) -> bool;
    /// Registers a waker for cancellation. Returns a key for [`Scope::leave`].
    fn attend(&self, asked: &Asked, waker: Waker) -> u64;
    /// Removes the waker.
    fn leave(&self, asked: &Asked, key: u64);
    /// Marks the request as finished.
    fn settled(&self, asked: &Asked);
    /// Sends the encoded reply of a request of another node.
    fn answer(&self, token: Token, result: Result<Vec<u8>, AskError>);
    /// An `Arc<dyn Route<M>>` (as `Any`) to an actor of this node that understands the type with this id.
    fn local(&self, address: &Address, message: TypeId) -> Option<Box<dyn Any>>;
    /// Returns an untyped PID for a local or remote address.
    fn untyped(&self, address: &Address) -> Pid;
    /// The transport to this address's node.
    fn path(&self, address: &Address) -> Arc<dyn Path>;
    /// Clock and timers of the node.
    fn runtime(&self) -> &dyn Runtime;
    /// The deadline of the message being decoded or handled on this thread.
    fn deadline(&self) -> Option<Duration>;
    /// Reports a dropped reply, before it is known whether the handler failed.
    fn let_go(&self, question: LetGo);
}

thread_local! {
    static SCOPE: RefCell<Option<Weak<dyn Scope>>> = const { RefCell::new(None) };
}

/// Runs `f` with `scope` as the node that encodes and decodes on this thread.
pub fn with_scope<R>(scope: &Weak<dyn Scope>, f: impl FnOnce() -> R) -> R {
    struct Restore(Option<Weak<dyn Scope>>);
    impl Drop for Restore {
        fn drop(&mut self) {
            let _ = SCOPE.try_with(|cell| *cell.borrow_mut() = self.0.take());
        }
    }
    // A node's threads keep its scope permanently, so usually nothing changes.
    let same = SCOPE.with_borrow(|held| held.as_ref().is_some_and(|held| Weak::ptr_eq(held, scope)));
    if same {
        return f();
    }
    let _restore = Restore(SCOPE.with_borrow_mut(|held| held.replace(scope.clone())));
    f()
}

/// Makes `scope` the node of this thread until another one is entered.
pub fn enter_scope(scope: &Weak<dyn Scope>) {
    SCOPE.with_borrow_mut(|held| {
        if !held.as_ref().is_some_and(|held| Weak::ptr_eq(held, scope)) {
            *held = Some(scope.clone());
        }
    });
}

pub(crate) fn current() -> Result<Arc<dyn Scope>, &'static str> {
    SCOPE
        .with_borrow(|held| held.as_ref().and_then(Weak::upgrade))
        .ok_or("a pid or a reply can be encoded and decoded only by a running node")
}

/// Why a reply cannot be encoded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExportError {
    #[error("{0}")]
    NoScope(&'static str),
    #[error(transparent)]
    Refused(AskError),
}

/// Exports a request through the current scope, and returns that scope and the request's token.
pub(crate) fn export(question: Box<dyn Exported>) -> Result<(Weak<dyn Scope>, Token), ExportError> {
    let node = current().map_err(ExportError::NoScope)?;
    let token = node.export(question).map_err(ExportError::Refused)?;
    Ok((Arc::downgrade(&node), token))
}

pub(crate) fn let_go(question: LetGo) {
    // During thread teardown there is no scope, so only the caller is notified.
    let scope = SCOPE.try_with(|cell| cell.try_borrow().ok().and_then(|held| held.as_ref()?.upgrade()));
    match scope {
        Ok(Some(scope)) => scope.let_go(question),
        _ => question.settle(),
    }
}
