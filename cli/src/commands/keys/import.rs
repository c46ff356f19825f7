//! `mesos keys import`: checks the lines that `mesos keys export` has written, and then stores them one at a time.

mod streams;

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Read, Seek},
    path::{Path, PathBuf},
};

use clap::Args;
use serde::{Deserialize, de::IgnoredAny};
use serde_json::json;

use self::streams::{StreamError, Streams};
use super::{TypeArgs, shown};
use crate::{failure::Failure, keyed::data::KeyedType, output, table::printable};

const MAX_LINE_BYTES: u64 = 60 << 20;

#[derive(Args, Debug)]
pub(crate) struct ImportArgs {
    #[command(flatten)]
    pub(super) of: TypeArgs,
    /// A file with lines of `mesos keys export`, or - for the standard input.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Replace the data of the keys that have any, and their streams if the file has items for them. Without it, the import
    /// stops at such a key.
    #[arg(long)]
    destroy_data: bool,
}

/// What this command needs of a line. The program reads the rest.
#[derive(Debug, Deserialize)]
struct Line {
    key: String,
    #[serde(default)]
    inbox: Vec<IgnoredAny>,
    #[serde(default)]
    outbox: Vec<IgnoredAny>,
    /// Only a line with a part of a stream has it.
    items: Option<Vec<Item>>,
    offset: Option<u64>,
    events: Option<IgnoredAny>,
    stream: Option<StreamSummary>,
    /// Only a line of `mesos keys show` has it.
    was_awake: Option<bool>,
}

#[derive(Debug, Deserialize)]
struct Item {
    #[serde(default)]
    number: u64,
}

#[derive(Debug, Deserialize)]
struct StreamSummary {
    length: u64,
    last_number: u64,
}

#[derive(Debug, thiserror::Error)]
enum LineError {
    #[error("{0}")]
    Unread(#[from] io::Error),
    #[error("it has more than {} MiB", MAX_LINE_BYTES >> 20)]
    TooLong,
    #[error("it is not UTF-8; save the file as UTF-8")]
    NotText,
    #[error("it is not a line of `mesos keys export`: {0}")]
    Syntax(#[from] serde_json::Error),
    #[error(transparent)]
    Stream(#[from] StreamError),
    #[error("cannot check its items: {}", .0.why)]
    Items(Failure),
}

/// The next line without its end. `None` after the last.
fn read_line(input: &mut dyn BufRead) -> Result<Option<String>, LineError> {
    let mut bytes = Vec::new();
    match input.take(MAX_LINE_BYTES + 1).read_until(b'\n', &mut bytes)? as u64 {
        0 => return Ok(None),
        1..=MAX_LINE_BYTES => {}
        _ => return Err(LineError::TooLong),
    }
    let text = str::from_utf8(&bytes).map_err(|_| LineError::NotText)?;
    Ok(Some(text.trim_start_matches('\u{feff}').trim().to_owned()))
}

#[derive(Default)]
struct Counts {
    imported: u64,
    unchanged: u64,
    items: usize,
    messages: usize,
}

/// The input is read twice, so that of a pipe is copied to a temporary file.
fn open(path: &Path) -> io::Result<File> {
    let mut source: Box<dyn Read> = if path.as_os_str() == "-" {
        Box::new(io::stdin())
    } else if path.is_file() {
        return File::open(path);
    } else {
        Box::new(File::open(path)?)
    };
    let mut copy = tempfile::tempfile()?;
    io::copy(&mut source, &mut copy)?;
    copy.rewind()?;
    Ok(copy)
}

/// Returns false after the last line. A key's events need no check by the program, since they are replaced in one write.
async fn check_line(keyed: &KeyedType<'_>, input: &mut dyn BufRead, streams: &mut Streams) -> Result<bool, LineError> {
    let Some(text) = read_line(input)? else { return Ok(false) };
    if !text.is_empty() {
        let line: Line = serde_json::from_str(&text)?;
        streams.add(&line)?;
        if line.items.is_some() {
            keyed.post("check-items", text).await.map_err(LineError::Items)?;
        }
    }
    Ok(true)
}

async fn check(keyed: &KeyedType<'_>, input: &mut dyn BufRead, path: &Path) -> Result<(), Failure> {
    let refuse = |why: String| Failure::new(printable(&format!("nothing was imported from {}: {why}", path.display())));
    let mut streams = Streams::default();
    let mut number = 1_u64;
    while check_line(keyed, input, &mut streams).await.map_err(|error| refuse(format!("line {number}: {error}")))? {
        number += 1;
    }
    streams.finish().map_err(|error| refuse(error.to_string()))
}

pub(super) async fn run(keyed: &KeyedType<'_>, args: &ImportArgs, as_json: bool) -> Result<(), Failure> {
    let name = args.file.display();
    let unreadable = |error| Failure::new(printable(&format!("cannot read {name}: {error}")));
    let mut input = BufReader::new(open(&args.file).map_err(unreadable)?);
    check(keyed, &mut input, &args.file).await?;
    input.rewind().map_err(unreadable)?;
    let mut counts = Counts::default();
    for number in 1_u64.. {
        let stopped = |cause: String| {
            let done = format!("{} keys were imported before it, and repeating the command skips them", counts.imported);
            Failure::new(printable(&format!("line {number} of {name}: {cause} ({done})")))
        };
        let Some(text) = read_line(&mut input).map_err(|error| stopped(error.to_string()))? else { break };
        if text.is_empty() {
            continue;
        }
        let line: Line = serde_json::from_str(&text).map_err(|error| stopped(LineError::from(error).to_string()))?;
        let action = if args.destroy_data { "replace" } else { "import" };
        let imported = keyed.change(action, &line.key, text).await;
        let has_changed =
            imported.map_err(|failure| stopped(format!("cannot import {}: {}", shown(&line.key), failure.why)))?;
        match (&line.items, has_changed) {
            (None, true) => counts.imported += 1,
            (None, false) => counts.unchanged += 1,
            (Some(items), true) => counts.items += items.len(),
            (Some(_), false) => {}
        }
        counts.messages += line.inbox.len() + line.outbox.len();
    }
    let Counts { imported, unchanged, items, messages } = counts;
    if messages > 0 {
        eprintln!(
            "note: the {messages} stored messages in {name} were left out, since they may have been delivered already"
        );
    }
    if as_json {
        let mut result = json!({ "imported": imported, "unchanged": unchanged, "skipped_messages": messages });
        if items > 0 {
            result["items"] = items.into();
        }
        return output::json(&result);
    }
    if items > 0 {
        output::line(format!("imported {items} items of streams"))?;
    }
    output::line(printable(&format!("imported {imported} keys into {}; {unchanged} had that data already", args.of.name)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn saved_file_has_the_same_keys(keys: Vec<String>, has_mark: bool, end in "\r?\n(\r?\n)?") {
            let lines = Vec::from_iter(keys.iter().map(|key| json!({ "key": key }).to_string()));
            let file = format!("{}{}", if has_mark { "\u{feff}" } else { "" }, lines.join(&end));
            let mut input = file.as_bytes();
            let mut read = Vec::new();
            while let Some(text) = read_line(&mut input).unwrap() {
                if !text.is_empty() {
                    read.push(serde_json::from_str::<Line>(&text).unwrap().key);
                }
            }
            prop_assert_eq!(read, keys);
        }
    }
}
