//! Tracing and comparing derived types.

#![allow(dead_code, reason = "these types are only traced")]

mod generated;

use std::{net::SocketAddr, num::NonZeroU16, time::Duration};

use serde::{Deserialize, de::DeserializeOwned};

use super::*;
use crate::{Pid, Reply, Wire, mutations};

const FIXTURE: &str = include_str!("../../fixtures/layout-1.txt");

fn layout<T: DeserializeOwned>() -> Layout {
    Layout::new("test", 1, tracer::trace::<T>(&[]).unwrap().shape)
}

fn is_complete<T: DeserializeOwned>() -> bool {
    !layout::<T>().text().contains(UNKNOWN)
}

fn difference<Written: DeserializeOwned, Read: DeserializeOwned>() -> String {
    layout::<Written>().difference(&layout::<Read>()).unwrap_or_default()
}

#[derive(Deserialize)]
enum Request {
    Stop,
    Evaluate { expression: Expression, observer: Pid, reply: Reply<Result<f64, String>>, tree: Tree },
    Watch(BTreeMap<Pid, Option<NonZeroU16>>),
    Check(Reply<Result<(), bool>>),
}

#[derive(Deserialize)]
enum Expression {
    Sum(Box<Expression>, Box<Expression>),
    Number(i32),
}

#[derive(Deserialize)]
struct Tree(Vec<Tree>);

#[test]
fn format_1_is_unchanged() {
    assert_eq!(layout::<Request>().text(), FIXTURE);
    assert_eq!(*Layout::parse(FIXTURE).unwrap(), layout::<Request>());
    let newer = Layout::parse(&FIXTURE.replace("layout 1", "layout 2")).unwrap_err();
    assert!(newer.to_string().contains("newer release"));
}

#[test]
fn mutated_layouts_are_compared_or_refused() {
    let own = layout::<Request>();
    mutations::mutate_text(&[FIXTURE], |text| Layout::parse(text).map(|parsed| parsed.difference(&own)).is_ok());
}

#[derive(serde::Serialize, Deserialize)]
struct Point<T> {
    x: T,
    y: T,
}

#[test]
fn compatible_changes() {
    #[derive(Deserialize)]
    enum Term {
        Sum(Box<Term>, Arc<Term>),
        Number(Number),
        Negation(Box<Term>),
    }
    #[derive(Deserialize)]
    struct Number(i32);
    assert_eq!(difference::<Expression, Term>(), "");
    assert_eq!(difference::<Term, Expression>(), "");
    assert_eq!(difference::<BTreeMap<SocketAddr, Duration>, Vec<(SocketAddr, Duration)>>(), "");
}

#[test]
fn differences_name_the_field() {
    #[derive(Deserialize)]
    struct Line {
        x: u8,
    }
    assert_eq!(difference::<Line, Point<u8>>(), "`Point` was written without the field `y`");
    assert_eq!(difference::<Point<u8>, Line>(), "`Line` was written with the field `y`, which it lacks here");
    assert_eq!(difference::<Reply<Point<u8>>, Reply<Point<i8>>>(), "`Point.x` was written as `u8`, but is `i8` here");
    assert_eq!(difference::<Request, Expression>(), "variant 1 of `Expression` was written as `Stop`, but is `Sum` here");
    assert_eq!(difference::<Vec<u8>, Option<u8>>(), "the value was written as `Vec<u8>`, but is `Option<u8>` here");
    assert_ne!(difference::<(Point<u8>, Point<u8>), (Point<u8>, Point<i8>)>(), "");
}

#[test]
fn aliases_and_skipped_fields() {
    #[derive(Deserialize)]
    enum Aliased<T> {
        #[serde(alias = "Former")]
        First {
            #[serde(alias = "b")]
            a: u8,
            #[serde(skip)]
            skipped: u8,
        },
        Second(T),
    }
    assert_ne!(difference::<(Aliased<u8>, u8), (Aliased<i8>, u8)>(), "");
}

/// Defines a type that is read as `$raw`, and must pass a check.
macro_rules! validated {
    ($name:ident, $raw:ty, $is_valid:expr) => {
        #[derive(serde::Serialize)]
        struct $name;

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
                let is_valid: fn($raw) -> bool = $is_valid;
                if is_valid(Deserialize::deserialize(input)?) { Ok($name) } else { Err(serde::de::Error::custom("invalid")) }
            }
        }
    };
}

validated!(Url, String, |text| text.starts_with("https://"));
validated!(Span, Point<u64>, |point| point.x < point.y);
validated!(Urls, Vec<Url>, |urls| !urls.is_empty());
validated!(Sku, String, |text| text.starts_with("SKU-"));
validated!(Panicking, u8, |_| panic!("on purpose"));

#[test]
fn validated_fields_get_other_samples() {
    assert_eq!(difference::<(Url, Span, Urls, u8), (String, Point<u64>, Vec<String>, u8)>(), "");
    // No valid value is needed if no field follows, or if there is another variant.
    assert_eq!(difference::<(Result<Sku, u8>, Sku), (Result<String, u8>, String)>(), "");
    assert!(tracer::trace::<Point<Sku>>(&["SKU-1"]).unwrap().gap.is_none());
    assert!(is_complete::<(Url, Span, Urls, Result<Sku, u8>, Sku)>());
}

#[test]
fn untraceable_types_name_the_cause() {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Number(u8),
    }
    #[derive(Deserialize)]
    struct Endless(Box<Endless>, u8);
    fn cause<T: DeserializeOwned>() -> String {
        let traced = tracer::trace::<T>(&[]).unwrap();
        traced.defect.or(traced.gap.map(|gap| gap.to_string())).unwrap()
    }
    assert!(cause::<Point<Sku>>().starts_with("`Point.x` rejects every sample value (invalid)"));
    assert!(cause::<Point<Untagged>>().starts_with("`Point.x` needs a self-describing format"));
    assert!(cause::<Panicking>().contains("panicked"));
    assert!(cause::<Endless>().contains("can have no value"));
}

#[derive(serde::Serialize, Deserialize)]
enum SkipsInTheMiddle {
    First,
    #[serde(skip)]
    Local,
    Appended(Reply<u64>),
}

impl Wire for SkipsInTheMiddle {
    const NAME: &'static str = "test.skips";
    const VERSION: u16 = 1;
}

#[test]
fn variant_after_a_skipped_one_is_found() {
    assert!(tracer::trace_wire::<SkipsInTheMiddle>().unwrap().defect.unwrap().starts_with("`Appended` follows"));
}

#[derive(serde::Serialize, Deserialize)]
enum Event<A, B> {
    First(A),
    Second(B),
}

impl<A, B> Wire for Event<A, B>
where
    Self: serde::Serialize + DeserializeOwned + Send + 'static,
{
    const NAME: &'static str = "test.event";
    const VERSION: u16 = 1;
}

fn reads<Written: Wire, Read: Wire>() -> bool {
    let stored = WireType::of::<Written>().layout().unwrap().text().parse().unwrap();
    WireType::of::<Read>().check_stored(1, &stored).is_ok()
}

#[test]
fn rest_of_a_partly_traced_type_is_checked() {
    type Partial = Event<(u8, Sku, u8), Point<u8>>;
    type Complete = Event<(u8, String, u8), Point<u8>>;
    assert!(!is_complete::<Partial>());
    assert!(reads::<Partial, Complete>() && reads::<Complete, Partial>());
    assert!(!reads::<Event<(u8, u8), Point<u8>>, Partial>());
    assert!(!reads::<Partial, Event<(i8, Sku, u8), Point<u8>>>());
    assert!(!reads::<Partial, Event<(u8, Sku, u8), Point<i8>>>());
    assert!(!reads::<Event<Panicking, u8>, Event<Panicking, i8>>());
}

#[test]
fn type_with_an_unreadable_field_checks_what_it_reads() {
    type Priced = Event<rust_decimal::Decimal, u8>;
    assert!(WireType::of::<Priced>().layout().unwrap_err().to_string().contains("self-describing"));
    assert!(reads::<Event<String, u8>, Priced>());
    assert!(!reads::<Event<String, i8>, Priced>());
}

#[test]
fn types_of_common_crates_are_traced() {
    #[derive(Deserialize)]
    struct Price(#[serde(with = "rust_decimal::serde::str")] rust_decimal::Decimal);
    // chrono deserialises with `FromStr`. Its feature `serde` would make the tests compile it apart from the program.
    validated!(DateTime, String, |text| text.parse::<chrono::DateTime<chrono::FixedOffset>>().is_ok());
    validated!(NaiveDateTime, String, |text| text.parse::<chrono::NaiveDateTime>().is_ok());
    validated!(Weekday, String, |text| text.parse::<chrono::Weekday>().is_ok());
    validated!(Month, String, |text| text.parse::<chrono::Month>().is_ok());

    assert!(is_complete::<(uuid::Uuid, url::Url, Price, u8)>());
    assert!(is_complete::<(DateTime, NaiveDateTime, Weekday, Month, u8)>());
    assert!(is_complete::<(jiff::ZonedDateTime, jiff::Timestamp, jiff::civil::Date, jiff::Span, jiff::SignedDuration, u8)>());
}
