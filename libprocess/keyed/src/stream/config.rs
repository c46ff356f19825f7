//! Declares the type of a keyed type's items, and its projections.

use std::{
    collections::BTreeSet,
    fmt::{self, Display},
    marker::PhantomData,
    ops::Range,
    panic::AssertUnwindSafe,
    sync::Arc,
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use libprocess::{WireType, codec::CodecError, prelude::*, wire};

use crate::{
    config::is_valid_name,
    formats::Encoded,
    json::{self, ValueError},
};

/// Each costs a row in every commit that appends.
const MAX_PROJECTIONS: usize = 8;

/// Gives each key of a type a stream of `I`. Pass it to [`Config::stream`](crate::Config::stream).
///
/// ```
/// # use libprocess::prelude::*;
/// # use libprocess_keyed::{Config, StreamConfig};
/// #[derive(Debug, Serialize, Deserialize, Wire)]
/// #[wire(name = "chat.line", version = 1)]
/// struct Line(String);
///
/// let config = Config::new().stream(StreamConfig::<Line>::new());
/// ```
#[must_use]
pub struct StreamConfig<I> {
    pub(crate) streams: Streams,
    item: PhantomData<fn(I)>,
}

/// Keeps a copy of all streams of a type, such as a table in your database. Its methods run on a thread of actors, and must not
/// block.
pub trait Projection<I>: Send + Sync + 'static {
    /// `mesos status` shows it.
    type Error: Display;

    /// Gets all keys' changes in batches: in order for each key, and at least once. A batch that fails, panics or takes over a
    /// minute is repeated, one key at a time. Each partition's leader runs one batch at a time.
    fn apply(&self, changes: Vec<StreamChange<I>>) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// The next page of the keys that the copy has, in any fixed order. An empty page ends the list.
    ///
    /// It is called after a restore, since the backup does not know the keys whose streams began after it.
    fn keys_after(&self, key: Option<String>) -> impl Future<Output = Result<Vec<String>, Self::Error>> + Send;
}

/// What a projection learns.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StreamChange<I> {
    /// A new item.
    Appended {
        /// Without the name of its type.
        key: String,
        /// See [`StreamItem::number`](crate::StreamItem::number).
        number: u64,
        /// What was appended.
        item: I,
    },
    /// The key was forgotten, deleted or erased.
    Deleted {
        /// Without the name of its type.
        key: String,
        /// The deleted items have lower numbers, and any later items of this key have higher ones.
        number: u64,
    },
    /// A restore has taken the key back to a backup. All items that its stream holds come again after this.
    Restored {
        /// Without the name of its type.
        key: String,
        /// Any items and deletions with these numbers are undone. The numbers are not used again.
        lost: Range<u64>,
    },
}

impl<I: Wire> Default for StreamConfig<I> {
    fn default() -> Self {
        let streams = Streams {
            wire: WireType::of::<I>,
            to_json: json::stored::<I>,
            from_json: json::to_stored::<I>,
            projections: Vec::new(),
            removed: Vec::new(),
        };
        StreamConfig { streams, item: PhantomData }
    }
}

impl<I: Wire> StreamConfig<I> {
    /// Streams without projections.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a projection, whose progress is stored under `name`. A new name starts with all items that the streams still hold.
    pub fn projection(mut self, name: &str, projection: impl Projection<I>) -> Self {
        let erased = Typed { projection, item: PhantomData };
        self.streams.projections.push(NamedProjection { name: name.into(), erased: Arc::new(erased) });
        self
    }

    /// Deletes the progress of a projection that the program no longer has. Until then, the items that it lacks take space even
    /// if they are trimmed or forgotten.
    pub fn without_projection(mut self, name: &str) -> Self {
        self.streams.removed.push(name.into());
        self
    }
}

impl<I> fmt::Debug for StreamConfig<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.streams, f)
    }
}

/// A [`StreamConfig`] without its type parameter.
#[derive(Clone, Debug)]
pub(crate) struct Streams {
    /// A function, and not a reference, so that [`Config`](crate::Config) stays unwind safe.
    pub(crate) wire: fn() -> &'static WireType,
    pub(crate) to_json: fn(u16, &[u8]) -> String,
    pub(crate) from_json: fn(&str) -> Result<Vec<u8>, ValueError>,
    pub(crate) projections: Vec<NamedProjection>,
    pub(crate) removed: Vec<Arc<str>>,
}

impl Streams {
    pub(crate) fn projection_names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.projections.iter().map(|projection| &projection.name)
    }

    pub(crate) fn validate(&self) -> Result<(), Exit> {
        if self.projections.len() > MAX_PROJECTIONS {
            return Err(Exit::failed(format!("a keyed type may have {MAX_PROJECTIONS} projections; combine some")));
        }
        let mut seen = BTreeSet::new();
        for name in self.projection_names().chain(&self.removed) {
            if !is_valid_name(name) {
                let fix = "use up to 64 letters, digits, - and _";
                return Err(Exit::failed(format!("invalid name {name:?} for a projection; {fix}")));
            }
            if !seen.insert(name) {
                return Err(Exit::failed(format!("the projection {name} is named twice; add it or remove it once")));
            }
        }
        Ok(())
    }
}

/// A [`Projection`] without its types.
trait Erased: Send + Sync {
    fn apply(&self, batch: Vec<RawChange>) -> BoxFuture<'_, Result<(), ProjectionError>>;

    fn keys_after(&self, key: Option<String>) -> BoxFuture<'_, Result<Vec<String>, ProjectionError>>;
}

struct Typed<P, I> {
    projection: P,
    item: PhantomData<fn(I)>,
}

impl<P: Projection<I>, I: Wire> Erased for Typed<P, I> {
    fn apply(&self, batch: Vec<RawChange>) -> BoxFuture<'_, Result<(), ProjectionError>> {
        Box::pin(async move {
            let changes = batch.into_iter().map(RawChange::decode).collect::<Result<_, _>>()?;
            self.projection.apply(changes).await.map_err(ProjectionError::failed)
        })
    }

    fn keys_after(&self, key: Option<String>) -> BoxFuture<'_, Result<Vec<String>, ProjectionError>> {
        Box::pin(async move { self.projection.keys_after(key).await.map_err(ProjectionError::failed) })
    }
}

#[derive(Clone)]
pub(crate) struct NamedProjection {
    pub(crate) name: Arc<str>,
    erased: Arc<dyn Erased>,
}

impl NamedProjection {
    pub(crate) async fn apply(&self, batch: Vec<RawChange>) -> Result<(), ProjectionError> {
        catch_panic(self.erased.apply(batch)).await
    }

    pub(crate) async fn keys_after(&self, key: Option<String>) -> Result<Vec<String>, ProjectionError> {
        catch_panic(self.erased.keys_after(key)).await
    }
}

async fn catch_panic<T>(call: BoxFuture<'_, Result<T, ProjectionError>>) -> Result<T, ProjectionError> {
    AssertUnwindSafe(call).catch_unwind().await.unwrap_or(Err(ProjectionError::Panicked))
}

impl fmt::Debug for NamedProjection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// A change whose item is encoded.
pub(crate) type RawChange = StreamChange<Encoded>;

impl RawChange {
    fn decode<I: Wire>(self) -> Result<StreamChange<I>, ProjectionError> {
        match self {
            StreamChange::Appended { key, number, item } => match wire::WireType::decode(item.version, &item.bytes) {
                Ok(item) => Ok(StreamChange::Appended { key, number, item }),
                Err(cause) => Err(ProjectionError::Undecodable { key, number, cause }),
            },
            StreamChange::Deleted { key, number } => Ok(StreamChange::Deleted { key, number }),
            StreamChange::Restored { key, lost } => Ok(StreamChange::Restored { key, lost }),
        }
    }
}

/// Why a projection has not taken a batch.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProjectionError {
    /// With the function's own error.
    #[error("{0:.500}")]
    Failed(String),
    #[error("it has panicked; see the program's log")]
    Panicked,
    #[error("a call has taken longer than {0:?}")]
    TimedOut(Duration),
    #[error("item {number} of {key:?} cannot be decoded: {cause}")]
    Undecodable { key: String, number: u64, cause: CodecError },
}

impl ProjectionError {
    fn failed(cause: impl Display) -> ProjectionError {
        ProjectionError::Failed(cause.to_string())
    }
}
