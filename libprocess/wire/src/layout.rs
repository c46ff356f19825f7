//! Layouts: the names, order and types of a type's fields and variants.
//!
//! The codec is positional, so a changed type can decode into nonsense. The writer's layout is therefore stored or sent once,
//! and compared with the reader's. `docs/formats.md` specifies the text.

mod compare;
mod explorer;
mod graph;
mod interface;
mod render;
mod samples;
mod schema;
#[cfg(test)]
mod tests;
pub(crate) mod tracer;

use std::{collections::BTreeMap, fmt, str::FromStr, sync::Arc};

pub use self::explorer::TraceError;
pub use self::interface::{Interface, Method};
use crate::{
    WireType,
    address::{escape, unescape},
};

/// The version of the text format.
const FORMAT: &str = "1";

/// The type of a name that serde lists without a field or variant of its own.
const ALIAS: &str = "(alias)";

/// The type of a part that tracing cannot reach. It matches every type.
const UNKNOWN: &str = "(unknown)";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    /// Also a tuple, whose fields are named by position.
    Struct,
    Enum,
}

/// A field or variant.
#[derive(PartialEq, Eq, Debug)]
struct Member {
    name: String,
    /// A primitive or the name of a definition, within any number of `Option<…>`, `Vec<…>` and `Reply<…>`.
    type_name: String,
}

#[derive(PartialEq, Eq, Debug)]
struct Definition {
    kind: Kind,
    members: Vec<Member>,
}

/// A type, and the definitions of all structs and enums in it.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Shape {
    root: String,
    definitions: BTreeMap<String, Definition>,
}

/// As much of a type as could be traced.
pub(crate) struct Traced {
    pub(crate) shape: Shape,
    /// Why a part may be [`UNKNOWN`].
    pub(crate) gap: Option<TraceError>,
    /// Why the codec cannot read some values of the type.
    pub(crate) defect: Option<String>,
}

/// The layout of one version of a [`Wire`](crate::Wire) type.
#[derive(PartialEq, Eq, Debug)]
pub struct Layout {
    text: String,
    name: String,
    version: u16,
    shape: Shape,
}

impl Layout {
    pub(crate) fn new(name: &str, version: u16, shape: Shape) -> Layout {
        let mut text = format!("layout {FORMAT} of {} version {version} is {}\n", escape(name), shape.root);
        for (name, definition) in &shape.definitions {
            let keyword = match definition.kind {
                Kind::Struct => "struct ",
                Kind::Enum => "enum ",
            };
            text.extend([keyword, name, "\n"]);
            for member in &definition.members {
                text.extend(["  ", &member.name, ": ", &member.type_name, "\n"]);
            }
        }
        Layout { text, name: name.to_owned(), version, shape }
    }

    /// Parses a layout. One that this program has traced itself is shared, since thousands of peers may send it.
    ///
    /// # Errors
    /// The text is malformed, or has a newer format.
    pub fn parse(text: &str) -> Result<Arc<Layout>, LayoutError> {
        if let Some(own) = WireType::find_traced(text) {
            return Ok(own);
        }
        let malformed = |line: &str| LayoutError(format!("the line {line:.100?} is not part of a layout"));
        let mut lines = text.lines().peekable();
        let header = lines.next().unwrap_or_default();
        let words: Vec<&str> = header.split(' ').collect();
        let (name, version, root) = match words[..] {
            ["layout", FORMAT, "of", name, "version", version, "is", root] => (name, version, root),
            ["layout", format, ..] if format != FORMAT => {
                return Err(LayoutError(format!("a layout has format {format:.10}, which needs a newer release")));
            }
            _ => return Err(malformed(header)),
        };
        let name = unescape(name).map_err(|_| malformed(header))?;
        let version = version.parse().map_err(|_| malformed(header))?;
        let mut definitions = BTreeMap::new();
        while let Some(line) = lines.next() {
            let (kind, defined) = match line.split_once(' ') {
                Some(("struct", defined)) => (Kind::Struct, defined),
                Some(("enum", defined)) => (Kind::Enum, defined),
                _ => return Err(malformed(line)),
            };
            let mut members = Vec::new();
            while let Some(line) = lines.next_if(|line| line.starts_with("  ")) {
                let (name, type_name) = line[2..].split_once(": ").ok_or_else(|| malformed(line))?;
                members.push(Member { name: name.to_owned(), type_name: type_name.to_owned() });
            }
            definitions.insert(defined.to_owned(), Definition { kind, members });
        }
        Ok(Arc::new(Layout::new(&name, version, Shape { root: root.to_owned(), definitions })))
    }

    /// The form in which the layout is stored and sent.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Describes the first difference that would make `reader` misread data of this layout.
    pub(crate) fn difference(&self, reader: &Layout) -> Option<String> {
        if self.text == reader.text { None } else { compare::difference(&self.shape, &reader.shape) }
    }
}

/// The layouts with which a store was written. A version has several if it changed compatibly. All are kept, so that a
/// variant cannot be removed in one release and its position reused in the next.
#[derive(Clone, Default, Debug)]
pub struct Layouts(Vec<Arc<Layout>>);

impl Layouts {
    /// Adds a layout. Returns false if it was already present.
    pub fn insert(&mut self, layout: &Arc<Layout>) -> bool {
        let is_new = !self.0.contains(layout);
        if is_new {
            self.0.push(layout.clone());
        }
        is_new
    }

    /// The layouts of one version of a type.
    pub fn of(&self, name: &str, version: u16) -> impl Iterator<Item = &Arc<Layout>> {
        self.0.iter().filter(move |layout| layout.version == version && layout.name == name)
    }

    /// The versions of a type that have a layout.
    pub fn versions(&self, name: &str) -> impl Iterator<Item = u16> {
        self.0.iter().filter(move |layout| layout.name == name).map(|layout| layout.version)
    }
}

impl fmt::Display for Layouts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts: Vec<&str> = self.0.iter().map(|layout| layout.text()).collect();
        f.write_str(&texts.join("\n"))
    }
}

impl FromStr for Layouts {
    type Err = LayoutError;

    fn from_str(text: &str) -> Result<Layouts, LayoutError> {
        let paragraphs = text.split("\n\n").filter(|paragraph| !paragraph.is_empty());
        Ok(Layouts(paragraphs.map(Layout::parse).collect::<Result<_, _>>()?))
    }
}

/// A layout cannot be traced or parsed, or does not fit the reader's type.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct LayoutError(pub(crate) String);
