//! The files of a sandbox that are archived, and their names in the spool and in the archive.

use std::{fs, path::Path};

use crate::dir::{Dir, fd_path};

/// The files that every container has.
pub const STREAMS: [&str; 2] = ["stdout", "stderr"];

/// Where the batch executor and the Thermos executor keep the output of their processes.
const DIRECTORIES: [&str; 2] = [".batch", ".logs"];

/// Limits on those directories, for one container.
const ENTRIES_MAX: usize = 4096;
const BYTES_MAX: u64 = 4 << 30;
const NAME_MAX: usize = 200;

/// The name of the stream for a path in the sandbox, if such a file is archived. It is safe in file names and S3 keys.
pub fn stream_name(path: &str) -> Option<String> {
    let is_below = |(directory, rest): (&str, &str)| {
        DIRECTORIES.contains(&directory) && rest.split('/').all(|part| !matches!(part, "" | "." | ".."))
    };
    if !STREAMS.contains(&path) && !path.split_once('/').is_some_and(is_below) {
        return None;
    }
    let encoded: String = form_urlencoded::byte_serialize(path.as_bytes()).collect();
    Some(encoded.replace('+', "%20").replace('%', "!")).filter(|name| name.len() <= NAME_MAX)
}

/// The inverse of [`stream_name`].
pub fn stream_path(name: &str) -> Option<String> {
    let encoded = name.replace('!', "%");
    let (path, _) = form_urlencoded::parse(encoded.as_bytes()).next()?;
    (stream_name(&path)? == name).then(|| path.into_owned())
}

/// The streams of the executors' directories. It follows no links.
pub(super) fn executor_streams(sandbox: &Path) -> Vec<String> {
    let Ok(root) = Dir::open(sandbox) else { return Vec::new() };
    let mut streams = Vec::new();
    let mut directories = Vec::from(DIRECTORIES.map(str::to_owned));
    let mut entries_left = ENTRIES_MAX;
    let mut bytes_left = BYTES_MAX;
    let mut is_complete = true;
    while let Some(directory) = directories.pop() {
        let Ok(opened) = root.find(Path::new(&directory)) else { continue };
        for entry in fs::read_dir(fd_path(&opened)).into_iter().flatten().flatten() {
            if entries_left == 0 {
                is_complete = false;
                break;
            }
            entries_left -= 1;
            let path = format!("{directory}/{}", entry.file_name().to_string_lossy());
            match (stream_name(&path), entry.metadata()) {
                // These have the items' input and result files, which are not logs.
                (_, Ok(metadata)) if metadata.is_dir() && directory == ".batch" => {}
                (Some(_), Ok(metadata)) if metadata.is_dir() => directories.push(path),
                (Some(name), Ok(metadata)) if metadata.is_file() && metadata.len() <= bytes_left => {
                    bytes_left -= metadata.len();
                    streams.push(name);
                }
                _ => is_complete = false,
            }
        }
    }
    if !is_complete {
        tracing::warn!(sandbox = %sandbox.display(), "not archiving some files in .batch or .logs; see docs/log-archive.md");
    }
    streams
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn lists_only_regular_files_within_the_limits() {
        let root = tempfile::tempdir().unwrap();
        let sandbox = root.path().canonicalize().unwrap();
        for directory in [".logs/a b/0", "other"] {
            fs::create_dir_all(sandbox.join(directory)).unwrap();
            fs::write(sandbox.join(directory).join("stdout"), "text").unwrap();
        }
        for link in [".batch", ".logs/link"] {
            symlink(sandbox.join("other"), sandbox.join(link)).unwrap();
        }
        fs::File::create(sandbox.join(".logs/sparse")).unwrap().set_len(BYTES_MAX + 1).unwrap();
        assert_eq!(executor_streams(&sandbox), [".logs!2Fa!20b!2F0!2Fstdout"]);
        for path in ["other/stdout", ".logs", ".logs/../x", "/.logs/x", "complete"] {
            assert_eq!(stream_name(path), None, "{path}");
        }
    }

    #[test]
    fn skips_collected_files() {
        let root = tempfile::tempdir().unwrap();
        let sandbox = root.path().canonicalize().unwrap();
        fs::create_dir_all(sandbox.join(".batch/collected-1")).unwrap();
        for file in [".batch/index", ".batch/collected-1/index"] {
            fs::write(sandbox.join(file), "text").unwrap();
        }
        assert_eq!(executor_streams(&sandbox), [".batch!2Findex"]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn names_round_trip(path in r"\.logs/x[^/]{0,5}/y[!%+&= .]{0,5}") {
            let name = stream_name(&path).unwrap();
            prop_assert!(name.chars().all(|c| c.is_ascii_alphanumeric() || "!*-._".contains(c)));
            prop_assert_eq!(stream_path(&name), Some(path));
        }
    }
}
