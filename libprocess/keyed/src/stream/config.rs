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
/// # use libprocess_keyed::{Config, StreamChange, StreamConfig};
/// #[derive(Debug, Serialize, Deserialize, Wire)]
/// #[wire(name = "chat.line", version = 1)]
/// struct Line(String);
///
/// async fn print(changes: Vec<StreamChange<Line>>) -> Result<(), Exit> {
///     println!("{changes:?}");
///     Ok(())
/// }
///
/// let config = Config::new().stream(StreamConfig::<Line>::new().projection("print", print));
/// ```
#[must_use]
pub struct StreamConfig<I> {
    pub(crate) streams: Streams,
    item: PhantomData<fn(I)>,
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
    /// A restore has taken the key back to a backup. All items that its stream holds come again after this. It is not sent for
    /// a key that has no stream in the backup.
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

    /// Passes all keys' items and deletions to `project` in batches: in order for each key, and at least once. A batch that
    /// fails, panics or takes over a minute is repeated, one key at a time. Each partition's leader runs one batch at a time.
    ///
    /// The projection's progress is stored under `name`. A new name starts with all items that the streams still hold.
    pub fn projection<F, E>(
        mut self,
        name: &str,
        project: impl Fn(Vec<StreamChange<I>>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Display,
    {
        let run = move |batch: Vec<RawChange>| match batch.into_iter().map(RawChange::decode).collect() {
            Ok(changes) => project(changes).map(|result| result.map_err(ProjectionError::failed)).boxed(),
            Err(error) => std::future::ready(Err(error)).boxed(),
        };
        self.streams.projections.push(Projection { name: name.into(), run: Arc::new(AssertUnwindSafe(Box::new(run))) });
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
    pub(crate) projections: Vec<Projection>,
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

type Run = dyn Fn(Vec<RawChange>) -> BoxFuture<'static, Result<(), ProjectionError>> + Send + Sync;

#[derive(Clone)]
pub(crate) struct Projection {
    pub(crate) name: Arc<str>,
    run: Arc<AssertUnwindSafe<Box<Run>>>,
}

impl Projection {
    pub(crate) async fn run(&self, batch: Vec<RawChange>) -> Result<(), ProjectionError> {
        let running = AssertUnwindSafe(async { (self.run.0)(batch).await });
        running.catch_unwind().await.unwrap_or(Err(ProjectionError::Panicked))
    }
}

impl fmt::Debug for Projection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// A change whose item is encoded.
pub(crate) type RawChange = StreamChange<Encoded>;

impl RawChange {
    fn decode<I: Wire>(self) -> Result<StreamChange<I>, ProjectionError> {
        match self {
            StreamChange::Appended { key, number, item } => match wire::internal::decode(item.version, &item.bytes) {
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
    #[error("a batch has taken longer than {0:?}")]
    TimedOut(Duration),
    #[error("item {number} of {key:?} cannot be decoded: {cause}")]
    Undecodable { key: String, number: u64, cause: CodecError },
}

impl ProjectionError {
    fn failed(cause: impl Display) -> ProjectionError {
        ProjectionError::Failed(cause.to_string())
    }
}
