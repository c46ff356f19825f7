//! [`Download`]: a file or an image that a simulated container needs before it starts.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use libprocess::{Node, time::secs};
use mesos_containerizer::actors::{Subject, Transfer};

/// A download that takes virtual time. Its progress is the number of seconds so far.
#[derive(Clone, Debug)]
pub struct Download {
    subject: Subject,
    source: &'static str,
    seconds: u64,
    error: Option<&'static str>,
    stalls: bool,
}

impl Download {
    /// One for the fetcher.
    pub fn file(source: &'static str, seconds: u64) -> Download {
        Download { subject: Subject::File, source, seconds, error: None, stalls: false }
    }

    /// One for the provisioner.
    pub fn image(source: &'static str, seconds: u64) -> Download {
        Download { subject: Subject::Image, ..Download::file(source, seconds) }
    }

    /// Makes it end with this error.
    pub fn failing(self, error: &'static str) -> Download {
        Download { error: Some(error), ..self }
    }

    /// Makes it stall for good where it would end.
    pub fn stalling(self) -> Download {
        Download { stalls: true, ..self }
    }

    /// Each attempt increments `begun`.
    pub(crate) fn transfer(&self, node: &Node, begun: &Arc<AtomicUsize>) -> Transfer {
        let (Download { subject, source, seconds, error, stalls }, node, begun) =
            (self.clone(), node.clone(), begun.clone());
        Transfer {
            subject,
            source: source.into(),
            run: Arc::new(move |progress| {
                let (node, begun) = (node.clone(), begun.clone());
                Box::pin(async move {
                    begun.fetch_add(1, Ordering::Relaxed);
                    for second in 0..seconds {
                        progress.set(format!("{second} of {seconds}"));
                        node.sleep(secs(1)).await;
                    }
                    if stalls {
                        std::future::pending::<()>().await;
                    }
                    error.map_or(Ok(()), |error| Err(io::Error::other(error)))
                })
            }),
        }
    }
}
