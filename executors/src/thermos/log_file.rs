//! One stream of a run in `.logs`. As in Thermos, a rotation renames `stdout` to `stdout.1`, that to `stdout.2`, and so on.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
};

use super::description::Rotation;

pub(super) struct LogFile {
    path: PathBuf,
    file: File,
    length: u64,
    rotation: Option<Rotation>,
}

impl LogFile {
    pub(super) fn create(path: PathBuf, rotation: Option<Rotation>) -> io::Result<LogFile> {
        let file = create_with_directory(&path)?;
        Ok(LogFile { path, file, length: 0, rotation })
    }

    /// A full file is rotated only before the next write, so the current file always has the last output.
    pub(super) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        if let Some(rotation) = self.rotation
            && self.length >= rotation.log_size
        {
            self.rotate(rotation.backups)?;
        }
        self.file.write_all(bytes)?;
        self.length += bytes.len() as u64;
        Ok(())
    }

    fn rotate(&mut self, backups: u32) -> io::Result<()> {
        for age in (0..backups).rev() {
            if let Err(error) = fs::rename(self.path_at(age), self.path_at(age + 1))
                && error.kind() != io::ErrorKind::NotFound
            {
                return Err(error);
            }
        }
        self.file = create_with_directory(&self.path)?;
        self.length = 0;
        Ok(())
    }

    /// The current file has the age 0.
    fn path_at(&self, age: u32) -> PathBuf {
        if age == 0 { self.path.clone() } else { self.path.with_extension(age.to_string()) }
    }
}

fn create_with_directory(path: &Path) -> io::Result<File> {
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)?;
    }
    File::create(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rotation_keeps_the_newest_files() {
        let directory = tempfile::tempdir().unwrap();
        let rotation = Rotation { log_size: 4, backups: 2 };
        let mut log = LogFile::create(directory.path().join("stdout"), Some(rotation)).unwrap();
        for text in ["aaaa", "bb", "bb", "cccc", "d"] {
            log.append(text.as_bytes()).unwrap();
        }
        let read = |name: &str| fs::read_to_string(directory.path().join(name)).unwrap();
        assert_eq!([read("stdout.2"), read("stdout.1"), read("stdout")], ["bbbb", "cccc", "d"]);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 3);
    }
}
