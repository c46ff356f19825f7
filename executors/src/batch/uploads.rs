//! Copies a job's uploaded files from the scheduler, one part at a time.

use libprocess::Exit;

use super::{
    Commands,
    protocol::{ToScheduler, Upload},
};

#[derive(Debug)]
pub(super) struct Uploads {
    files: Vec<Upload>,
    /// The first incomplete file.
    file: usize,
    /// The first byte of that file that is missing.
    offset: u64,
}

impl Uploads {
    pub(super) fn new(files: Vec<Upload>, commands: &mut dyn Commands) -> Result<Uploads, Exit> {
        for file in files.iter().filter(|file| file.size == 0) {
            write(commands, file, 0, &[])?;
        }
        let mut uploads = Uploads { files, file: 0, offset: 0 };
        uploads.skip_complete();
        Ok(uploads)
    }

    /// The request for the next part, unless all files are complete.
    pub(super) fn request(&self) -> Option<ToScheduler> {
        (self.file < self.files.len()).then_some(ToScheduler::ReadFile { file: self.file as u32, offset: self.offset })
    }

    /// Returns whether this was the requested part, rather than a duplicate.
    pub(super) fn store(&mut self, file: u32, offset: u64, bytes: &[u8], commands: &mut dyn Commands) -> Result<bool, Exit> {
        if self.request() != Some(ToScheduler::ReadFile { file, offset }) || bytes.is_empty() {
            return Ok(false);
        }
        write(commands, &self.files[self.file], offset, bytes)?;
        self.offset += bytes.len() as u64;
        self.skip_complete();
        Ok(true)
    }

    fn skip_complete(&mut self) {
        while self.files.get(self.file).is_some_and(|file| self.offset >= file.size) {
            self.file += 1;
            self.offset = 0;
        }
    }
}

fn write(commands: &mut dyn Commands, file: &Upload, offset: u64, bytes: &[u8]) -> Result<(), Exit> {
    commands
        .write_file(file, offset, bytes)
        .map_err(|error| Exit::failed(format!("cannot write the uploaded file {:?}: {error}", file.name)))
}
