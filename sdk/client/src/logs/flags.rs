//! The flags of every command that prints tasks' output.

use clap::Args;
use futures_util::future::try_join_all;

use crate::{failure::Failure, output::Stream};

#[derive(Args, Clone, Copy, Debug, Default)]
pub struct OutputFlags {
    /// Keep printing new output.
    #[arg(long, short)]
    pub follow: bool,
    /// Print only stdout.
    #[arg(long, conflicts_with_all = ["stderr", "both"])]
    pub stdout: bool,
    /// Print only stderr, on stdout.
    #[arg(long, conflicts_with = "both")]
    pub stderr: bool,
    /// Print both streams on stdout.
    #[arg(long)]
    pub both: bool,
    /// Start with this many last lines of each stream.
    #[arg(long, short = 'n', visible_alias = "tail", value_name = "NUMBER")]
    pub lines: Option<u64>,
}

impl OutputFlags {
    pub fn names_streams(&self) -> bool {
        self.stdout || self.stderr || self.both
    }

    /// For the commands whose default is `--both`.
    pub fn both_by_default(self) -> OutputFlags {
        OutputFlags { both: self.both || !self.names_streams(), ..self }
    }

    pub fn streams(&self) -> &'static [Stream] {
        match (self.stdout, self.stderr) {
            (true, _) => &[Stream::Out],
            (false, true) => &[Stream::Err],
            (false, false) => &[Stream::Out, Stream::Err],
        }
    }

    /// Where a task's stream is printed. One that a flag selects goes to stdout.
    pub fn destination(&self, stream: Stream) -> Stream {
        if self.names_streams() { Stream::Out } else { stream }
    }

    /// Prints one stream after the other, or follows them at the same time. JSON has stderr only on request.
    pub async fn each_stream(
        &self,
        as_json: bool,
        print: impl AsyncFn(Stream) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let streams = if as_json && !self.names_streams() { &[Stream::Out] } else { self.streams() };
        let print = async |stream: Stream| match print(stream).await {
            // The exit status is about what goes to stdout.
            Err(failure) if self.destination(stream) == Stream::Err => {
                tracing::debug!("cannot print stderr: {}", failure.why);
                Ok(())
            }
            result => result,
        };
        if self.follow {
            return try_join_all(streams.iter().map(|stream| print(*stream))).await.map(drop);
        }
        for stream in streams {
            print(*stream).await?;
        }
        Ok(())
    }
}
