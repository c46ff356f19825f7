//! `mesos keys follow`, and the lines with a stream's items in `mesos keys export`.

use std::time::Duration;

use clap::Args;
use libprocess::time::secs;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::KeyArgs;
use crate::{
    failure::Failure,
    keyed::data::{KeyedType, parse},
    output,
    remote::{Remote, escaped},
    table::printable,
};

/// Longer than a restart of all instances. The stack may have been removed.
const MAX_OUTAGE: Duration = secs(120);

#[derive(Args, Debug)]
pub(crate) struct FollowArgs {
    #[command(flatten)]
    pub(super) key: KeyArgs,
    /// Start with so many of the newest items.
    #[arg(long, value_name = "COUNT", default_value_t = 10)]
    last: u64,
    /// Start after the item with this number. With 0, start at the oldest item.
    #[arg(long, value_name = "NUMBER", conflicts_with = "last")]
    after_item: Option<u64>,
}

#[derive(Deserialize)]
struct Page {
    gap: Option<Gap>,
    items: Vec<Item>,
    /// Where the next page starts.
    after: u64,
    is_at_end: bool,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Gap {
    Trimmed,
    Reset,
}

#[derive(Serialize, Deserialize)]
struct Item {
    number: u64,
    /// As it is, since a number may have more than 64 bits.
    item: Box<RawValue>,
}

/// `query` is empty, or starts with `&`.
async fn read_page(keyed: &KeyedType<'_>, key: &str, query: &str) -> Result<Page, Failure> {
    parse(&keyed.read(&format!("/stream?key={}{query}", escaped(key))).await?)
}

fn to_line(value: &impl Serialize) -> Result<String, Failure> {
    serde_json::to_string(value).map_err(|error| Failure::new(format!("cannot print an item: {error}")))
}

/// Runs until it is interrupted. An error ends it only in the first request, or after [`MAX_OUTAGE`].
pub(super) async fn follow(
    cluster: &Remote,
    keyed: &KeyedType<'_>,
    args: &FollowArgs,
    as_json: bool,
) -> Result<(), Failure> {
    let key = args.key.of.decode(&args.key.key_text)?;
    let start = match args.after_item {
        Some(number) => format!("&after={number}"),
        None => format!("&last={}", args.last),
    };
    let mut page = read_page(keyed, &key, &start).await?;
    loop {
        print_page(&page, as_json)?;
        let query = format!("&after={}&wait=true", page.after);
        let mut failing_since = None;
        page = loop {
            let failure = match read_page(keyed, &key, &query).await {
                Ok(page) => break page,
                Err(failure) => failure,
            };
            let now = cluster.node.clock().now();
            match failing_since {
                None => {
                    eprintln!("{}", printable(&format!("warning: {}; will retry", failure.why)));
                    failing_since = Some(now);
                }
                Some(since) if now >= since + MAX_OUTAGE => {
                    let fix = format!("once the stack runs again, continue with --after-item {}", page.after);
                    return Err(Failure::new(format!("no instance has replied for two minutes: {}; {fix}", failure.why)));
                }
                Some(_) => {}
            }
            cluster.node.sleep(secs(1)).await;
            keyed.find_nodes_again().await;
        };
    }
}

fn print_page(page: &Page, as_json: bool) -> Result<(), Failure> {
    match page.gap {
        Some(gap) if as_json => output::line(serde_json::json!({ "gap": gap }).to_string())?,
        Some(Gap::Trimmed) => eprintln!("note: the next items were trimmed"),
        Some(Gap::Reset) => {
            eprintln!("note: the stream was deleted or restored, so it is printed again from its oldest item")
        }
        None => {}
    }
    for item in &page.items {
        output::line(if as_json { to_line(item)? } else { printable(&format!("{}  {}", item.number, item.item)) })?;
    }
    Ok(())
}

/// What an export needs of the line with a key's events.
#[derive(Deserialize)]
struct KeyLine {
    key: String,
    stream: Option<StreamSummary>,
}

#[derive(Deserialize)]
struct StreamSummary {
    last_number: u64,
}

#[derive(Serialize)]
struct ItemsLine<'a> {
    key: &'a str,
    /// How many items the key's earlier lines have.
    offset: usize,
    items: &'a [Item],
}

/// Prints the items of the key in `key_line`. It ends with the page that has that line's last item, even if the stream grows.
pub(super) async fn export(keyed: &KeyedType<'_>, key_line: &str) -> Result<(), Failure> {
    let KeyLine { key, stream: Some(stream) } = parse(key_line)? else { return Ok(()) };
    let mut query = String::new();
    let mut offset = 0;
    loop {
        let page = read_page(keyed, &key, &query).await?;
        if page.gap == Some(Gap::Reset) {
            return Err(Failure::new(printable(&format!(
                "the stream of {key:?} was deleted or restored during its export"
            ))));
        }
        if !page.items.is_empty() {
            output::line(to_line(&ItemsLine { key: &key, offset, items: &page.items })?)?;
        }
        if page.is_at_end || page.after >= stream.last_number {
            return Ok(());
        }
        offset += page.items.len();
        query = format!("&after={}", page.after);
    }
}
