//! Compares the writer's layout with the reader's. Names of types do not count, and neither do variants at the end of an
//! enum that only one side has: the codec refuses those by itself.

use std::collections::{BTreeSet, VecDeque};

use super::{ALIAS, Definition, Kind, Shape, UNKNOWN};

/// The two types at one position.
struct Pair<'a> {
    place: String,
    written: &'a str,
    read: &'a str,
}

/// Describes the difference that is nearest to the root. Does not recurse, because `writer` may come from a peer.
pub(super) fn difference(writer: &Shape, reader: &Shape) -> Option<String> {
    let mut queue = VecDeque::from([Pair { place: "the value".to_owned(), written: &writer.root, read: &reader.root }]);
    let mut compared = BTreeSet::new();
    while let Some(Pair { place, written, read }) = queue.pop_front() {
        let (written_name, name) = strip_common_wrappers(written, read);
        if written_name == UNKNOWN || name == UNKNOWN {
            continue;
        }
        let (theirs, ours) = match (writer.definitions.get(written_name), reader.definitions.get(name)) {
            (None, None) if written_name == name => continue,
            (Some(theirs), Some(ours)) if theirs.kind == ours.kind => (theirs, ours),
            (Some(_), Some(_)) => return Some(format!("`{name}` has changed between a struct and an enum")),
            _ => return Some(format!("{place} was written as `{written:.200}`, but is `{read}` here")),
        };
        if !compared.insert((written_name, name)) {
            continue;
        }
        if let Some(difference) = compare_names(name, theirs, ours) {
            return Some(difference);
        }
        for (written, read) in theirs.members.iter().zip(&ours.members) {
            if ours.kind == Kind::Enum && (written.type_name == ALIAS || read.type_name == ALIAS) {
                break;
            }
            let place = format!("`{name}.{}`", read.name);
            queue.push_back(Pair { place, written: &written.type_name, read: &read.type_name });
        }
    }
    None
}

fn strip_common_wrappers<'a>(mut written: &'a str, mut read: &'a str) -> (&'a str, &'a str) {
    let unwrap = |name: &'a str| name.strip_suffix('>')?.split_once('<');
    while let Some((their_wrapper, their_inner)) = unwrap(written)
        && let Some((our_wrapper, our_inner)) = unwrap(read)
        && their_wrapper == our_wrapper
    {
        written = their_inner;
        read = our_inner;
    }
    (written, read)
}

fn compare_names(name: &str, theirs: &Definition, ours: &Definition) -> Option<String> {
    let member = match ours.kind {
        Kind::Struct => "field",
        Kind::Enum => "variant",
    };
    for (number, (written, read)) in (1..).zip(theirs.members.iter().zip(&ours.members)) {
        let (written, read) = (&written.name, &read.name);
        if written != read {
            return Some(format!("{member} {number} of `{name}` was written as `{written:.200}`, but is `{read}` here"));
        }
    }
    if ours.kind == Kind::Enum {
        return None;
    }
    if let Some(added) = ours.members.get(theirs.members.len()) {
        return Some(format!("`{name}` was written without the field `{}`", added.name));
    }
    let removed = theirs.members.get(ours.members.len())?;
    Some(format!("`{name}` was written with the field `{:.200}`, which it lacks here", removed.name))
}
