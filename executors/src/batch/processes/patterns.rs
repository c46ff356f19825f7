//! Matches the collect patterns one path component at a time, so that a walk enters only directories that can have a match.

use std::{
    collections::BTreeSet,
    ffi::OsStr,
    io,
    path::{Path, PathBuf},
};

use glob::Pattern;
use mesos_os::{context, paths};

/// The components of each pattern.
pub(super) struct Patterns(Vec<Vec<Pattern>>);

/// What remains of the patterns at one path.
pub(super) struct Remaining<'a>(BTreeSet<&'a [Pattern]>);

impl Patterns {
    pub(super) fn new(patterns: &[String]) -> io::Result<Patterns> {
        let parse = |pattern: &String| {
            let path = paths::relative(Path::new(pattern))?;
            let components: Result<_, _> = path.iter().map(|name| Pattern::new(&name.to_string_lossy())).collect();
            components.map_err(context(format!("cannot collect {pattern:?}")))
        };
        patterns.iter().map(parse).collect::<io::Result<_>>().map(Patterns)
    }

    pub(super) fn at_root(&self) -> Remaining<'_> {
        Remaining::new(self.0.iter().map(Vec::as_slice))
    }

    pub(super) fn matches(&self, path: &Path) -> bool {
        path.iter().fold(self.at_root(), |remaining, name| remaining.enter(name)).is_match()
    }

    /// Whether each pattern matches at least one of the paths.
    pub(super) fn all_match(&self, paths: impl Iterator<Item = PathBuf>) -> bool {
        let mut unused = Vec::from_iter(self.0.iter().map(|pattern| Patterns(vec![pattern.clone()])));
        for path in paths {
            unused.retain(|pattern| !pattern.matches(&path));
        }
        unused.is_empty()
    }

    /// The directories that the patterns name before their first wildcard, such as `out` for `out/*.csv`.
    pub(super) fn leading_directories(&self) -> Vec<PathBuf> {
        let mut directories = Vec::new();
        for (_, parents) in self.0.iter().filter_map(|components| components.split_last()) {
            let mut path = PathBuf::new();
            for name in parents.iter().map(Pattern::as_str).take_while(|name| !name.contains(['*', '?', '['])) {
                path.push(name);
                directories.push(path.clone());
            }
        }
        directories
    }
}

impl<'a> Remaining<'a> {
    fn new(patterns: impl Iterator<Item = &'a [Pattern]>) -> Remaining<'a> {
        let mut remaining = BTreeSet::new();
        for mut pattern in patterns {
            remaining.insert(pattern);
            // `**` also matches no directory at all.
            while pattern.first().is_some_and(is_recursive) {
                pattern = &pattern[1..];
                remaining.insert(pattern);
            }
        }
        Remaining(remaining)
    }

    /// What remains at the entry `name` of this directory.
    pub(super) fn enter(&self, name: &OsStr) -> Remaining<'a> {
        let name = name.to_string_lossy();
        Remaining::new(self.0.iter().filter_map(|&pattern| match pattern.split_first() {
            Some((first, rest)) if !is_recursive(first) => first.matches(&name).then_some(rest),
            _ => Some(pattern),
        }))
    }

    /// Whether this path, or a directory above it, matches a pattern.
    pub(super) fn is_match(&self) -> bool {
        self.0.iter().any(|pattern| pattern.is_empty())
    }

    /// Whether this path, or one below it, can match a pattern.
    pub(super) fn can_match(&self) -> bool {
        !self.0.is_empty()
    }
}

fn is_recursive(component: &Pattern) -> bool {
    component.as_str() == "**"
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn agrees_with_matching_whole_paths(pattern in r"((a|b|\*|\*\*|a\?)/){0,3}(a|\*|\*b)", path in "([ab]{1,2}/){0,3}[ab]") {
            let options = glob::MatchOptions { require_literal_separator: true, ..glob::MatchOptions::new() };
            let whole = Pattern::new(&pattern).unwrap();
            let path = Path::new(&path);
            let expected = path.ancestors().any(|path| whole.matches_path_with(path, options));
            let patterns = Patterns::new(&[format!("./{pattern}/")]).unwrap();
            prop_assert_eq!(patterns.matches(path), expected);
        }
    }
}
