//! [`WireType`]: what the runtime knows about a [`Wire`] type, and its decision to read, convert or refuse data.

use std::{
    any::{TypeId, type_name},
    borrow::Cow,
    collections::BTreeMap,
    fmt,
    sync::{Arc, OnceLock, PoisonError, RwLock},
};

use crate::{
    Protocol, Wire,
    codec::CodecError,
    conversions::{Down, Up},
    layout::{Layout, LayoutError, Layouts, TraceError, Traced, tracer},
};

/// Maximum size of a layout's text. It must fit in a control frame.
const TEXT_MAX: usize = 60 << 10;

/// The types that this process has used.
static TYPES: RwLock<BTreeMap<TypeId, &'static WireType>> = RwLock::new(BTreeMap::new());

static WARN: OnceLock<fn(&str)> = OnceLock::new();

/// The name, version, layout and conversions of a [`Wire`] type.
pub struct WireType {
    name: &'static str,
    version: u16,
    rust_name: &'static str,
    trace: fn() -> Result<Traced, TraceError>,
    layout: OnceLock<Result<Arc<Layout>, LayoutError>>,
    /// The layout of a type that is not fit to be stored or sent. The data that the type reads is still checked against it.
    read_only_layout: OnceLock<Arc<Layout>>,
    ups: Vec<Up>,
    downs: Vec<Down>,
}

/// Why a type has no layout.
#[derive(Debug, thiserror::Error)]
enum Untraceable {
    #[error(transparent)]
    Trace(#[from] TraceError),
    /// The codec cannot read some of its values.
    #[error("{0}")]
    Defect(String),
}

impl fmt::Debug for WireType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} version {}", self.name, self.version)
    }
}

impl WireType {
    /// Describes `M`. Its layout is traced when it is first needed, once in a process.
    pub fn of<M: Wire>() -> &'static WireType {
        Self::cached(TypeId::of::<M>(), M::__describe)
    }

    /// Like [`WireType::of`], without the cache.
    #[doc(hidden)]
    pub fn describe<M: Wire>() -> WireType {
        let conversions = M::conversions();
        WireType {
            name: M::NAME,
            version: M::VERSION,
            rust_name: type_name::<M>(),
            trace: tracer::trace_wire::<M>,
            layout: OnceLock::new(),
            read_only_layout: OnceLock::new(),
            ups: conversions.ups,
            downs: conversions.downs,
        }
    }

    fn cached(id: TypeId, describe: fn() -> WireType) -> &'static WireType {
        if let Some(known) = TYPES.read().unwrap_or_else(PoisonError::into_inner).get(&id) {
            return known;
        }
        // Without the lock, because conversions look up their older types.
        let described = describe();
        TYPES.write().unwrap_or_else(PoisonError::into_inner).entry(id).or_insert_with(|| Box::leak(Box::new(described)))
    }

    pub(crate) fn find_traced(text: &str) -> Option<Arc<Layout>> {
        let types = TYPES.read().unwrap_or_else(PoisonError::into_inner);
        let mut traced = types.values().filter_map(|known| known.layout.get()?.as_ref().ok());
        traced.find(|layout| layout.text() == text).cloned()
    }

    /// [`Wire::NAME`].
    #[inline]
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// [`Wire::VERSION`].
    #[inline]
    pub fn version(&self) -> u16 {
        self.version
    }

    fn trace_layout(&self) -> Result<Arc<Layout>, Untraceable> {
        let Traced { shape, gap, mut defect } = (self.trace)()?;
        let layout = Arc::new(Layout::new(self.name, self.version, shape));
        if layout.text().len() > TEXT_MAX {
            defect = Some(format!("its layout is larger than {TEXT_MAX} bytes; split the type"));
        }
        if let Some(defect) = defect {
            self.read_only_layout.get_or_init(|| layout);
            return Err(Untraceable::Defect(defect));
        }
        if let Some(gap) = gap
            && let Some(warn) = WARN.get()
        {
            warn(&format!("cannot detect all changes of `{}` ({}): {gap}", self.rust_name, self.name));
        }
        Ok(layout)
    }

    fn up(&self, version: u16) -> Option<&Up> {
        self.ups.iter().find(|up| up.older.version == version)
    }

    /// Checks that data of this version and layout is read as it was meant.
    fn check_layout(&self, version: u16, written: &Layout) -> Result<(), LayoutError> {
        let up = self.up(version);
        let reader = up.map_or(self, |up| up.older);
        let Some(read) = reader.layout().ok().or_else(|| reader.read_only_layout.get()) else { return Ok(()) };
        let Some(difference) = written.difference(read) else { return Ok(()) };
        let fix = if version == self.version {
            "undo the change, or raise VERSION and convert the old type in Wire::conversions".to_owned()
        } else if up.is_some() {
            format!("restore `{}` to what it was in version {version}", reader.rust_name)
        } else {
            format!("convert version {version} with `up` in Wire::conversions")
        };
        Err(LayoutError(format!("{}: {difference}; {fix}", self.cannot_read(version))))
    }

    fn cannot_read(&self, version: u16) -> String {
        format!("cannot read {} version {version} as `{}` of version {}", self.name, self.rust_name, self.version)
    }
}

/// For the runtime.
impl WireType {
    #[inline]
    #[doc(hidden)]
    pub fn protocol(&self) -> Protocol {
        (self.name, self.version)
    }

    /// Sets the function that logs the warnings of [`WireType::layout`]. Only the first call has an effect.
    #[doc(hidden)]
    pub fn set_logger(warn: fn(&str)) {
        WARN.get_or_init(|| warn);
    }

    /// The layout. If it cannot be traced, or only in part, the first call logs a warning.
    #[doc(hidden)]
    pub fn layout(&self) -> Result<&Arc<Layout>, &LayoutError> {
        let trace = || {
            self.trace_layout().map_err(|cause| {
                let error = format!("cannot detect changes of `{}` ({}): {cause}", self.rust_name, self.name);
                if let Some(warn) = WARN.get() {
                    warn(&error);
                }
                LayoutError(error)
            })
        };
        self.layout.get_or_init(trace).as_ref()
    }

    /// Why the codec cannot read some values of the type, if that is so.
    #[doc(hidden)]
    pub fn defect(&self) -> Option<String> {
        let defect = (self.trace)().ok()?.defect?;
        Some(format!("some values of `{}` cannot be decoded: {defect}", self.rust_name))
    }

    /// The conversions to older versions, newest first.
    #[inline]
    #[doc(hidden)]
    pub fn downs(&self) -> &[Down] {
        &self.downs
    }

    /// The conversion for readers of an older version: the newest that they read, or else the oldest.
    #[doc(hidden)]
    pub fn down_to(&self, version: u16) -> Option<&Down> {
        if version >= self.version {
            return None;
        }
        self.downs.iter().find(|down| down.older.version <= version).or(self.downs.last())
    }

    /// Whether `version` is the current one, or has a conversion to it.
    #[doc(hidden)]
    pub fn accepts(&self, version: u16) -> bool {
        version == self.version || self.up(version).is_some()
    }

    /// Checks a sender's version, and its layout if it has declared one.
    #[doc(hidden)]
    pub fn check_sent(&self, version: u16, layout: Option<&Layout>) -> Result<(), LayoutError> {
        if !self.accepts(version) {
            let fix = if version < self.version {
                format!("upgrade the sender, or convert version {version} with `up` in Wire::conversions")
            } else {
                format!(
                    "upgrade this node, or convert to version {} with `down` in the sender's Wire::conversions",
                    self.version
                )
            };
            return Err(LayoutError(format!("{}; {fix}", self.cannot_read(version))));
        }
        match layout {
            Some(layout) => self.check_layout(version, layout),
            None => Ok(()),
        }
    }

    /// Checks stored data of this or an older version against the layouts that the store has for that version.
    #[doc(hidden)]
    pub fn check_stored(&self, version: u16, stored: &Layouts) -> Result<(), LayoutError> {
        stored.of(self.name, version).try_for_each(|layout| self.check_layout(version, layout))
    }

    /// Decodes checked data of any version. Without a conversion, it is read as the current version.
    #[inline]
    #[doc(hidden)]
    pub fn decode<M: Wire>(version: u16, bytes: &[u8]) -> Result<M, CodecError> {
        if version != M::VERSION
            && let Some(up) = Self::of::<M>().up(version)
        {
            return Ok(*(up.decode)(bytes)?.downcast().expect("the conversions of `M` return an `M`"));
        }
        M::__decode(bytes)
    }

    /// Like [`WireType::decode`], but returns the encoding of the current version.
    #[doc(hidden)]
    pub fn transcode<'a>(&self, version: u16, bytes: &'a [u8]) -> Result<Cow<'a, [u8]>, CodecError> {
        match self.up(version) {
            Some(up) => (up.transcode)(bytes).map(Cow::Owned),
            None => Ok(Cow::Borrowed(bytes)),
        }
    }
}
