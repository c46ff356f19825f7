//! Finds the members of a document that its readers ignore.

use std::{cell::RefCell, collections::BTreeMap, fmt, ptr};

use serde::de::DeserializeOwned;
use serde_json::Value;

const MAX_UNKNOWN: usize = 100;
const MIN_SIMILARITY: f64 = 0.75;
/// Members with these prefixes are comments, or holders of YAML anchors.
const COMMENT_PREFIXES: [&str; 5] = ["_", "#", "//", "$", "x-"];

/// A member that has no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unknown {
    /// Such as `/healthChecks(0)/pth`.
    pub path: String,
    /// A known member with a similar name.
    pub nearest: Option<&'static str>,
}

impl fmt::Display for Unknown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: unknown member", self.path)?;
        self.nearest.map_or(Ok(()), |nearest| write!(f, "; did you mean {nearest:?}?"))
    }
}

/// The most similar of the `known` names, if one is close.
pub fn nearest<'a>(name: &str, known: &[&'a str]) -> Option<&'a str> {
    let name = format!("{name:.60}").to_lowercase();
    let scored = known.iter().map(|known| (strsim::jaro_winkler(&name, &known.to_lowercase()), *known));
    let (score, nearest) = scored.max_by(|a, b| a.0.total_cmp(&b.0))?;
    (score >= MIN_SIMILARITY).then_some(nearest)
}

/// The member names that the objects of one document may have. They come from the types that read it.
pub struct Members<'a> {
    document: &'a Value,
    /// By the object's address. An object without an entry is a map, which may have any member.
    known: RefCell<BTreeMap<*const Value, Vec<&'static str>>>,
}

impl<'a> Members<'a> {
    /// Starts without any names.
    pub fn of(document: &'a Value) -> Members<'a> {
        Members { document, known: RefCell::default() }
    }

    /// Allows all that `T` reads from a part of the document.
    pub fn read<T: DeserializeOwned>(&self, part: &Value) {
        // Invalid values are reported when the document is read for use.
        let _ = super::deserialize::<T>(part, super::Mode::Lenient(Some(self)));
    }

    /// Allows these members in one of the document's objects.
    pub fn allow(&self, object: &Value, names: &[&'static str]) {
        self.known.borrow_mut().entry(ptr::from_ref(object)).or_default().extend(names);
    }

    /// The first members that are not allowed.
    pub fn unknown(&self) -> Vec<Unknown> {
        let mut found = Vec::new();
        self.search(self.document, "", &mut found);
        found
    }

    fn search(&self, value: &Value, path: &str, found: &mut Vec<Unknown>) {
        for (index, item) in value.as_array().into_iter().flatten().enumerate() {
            self.search(item, &format!("{path}({index})"), found);
        }
        let known = self.known.borrow();
        for (name, member) in value.as_object().into_iter().flatten() {
            let path = format!("{path}/{name:.60}");
            match known.get(&ptr::from_ref(value)) {
                Some(names) if !names.contains(&name.as_str()) => {
                    let is_comment = COMMENT_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
                    if !is_comment && !member.is_null() && found.len() < MAX_UNKNOWN {
                        found.push(Unknown { path, nearest: nearest(name, names) });
                    }
                }
                _ => self.search(member, &path, found),
            }
        }
    }
}
