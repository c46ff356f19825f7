//! Tracing and comparing derived types.

#![allow(dead_code, reason = "these types are only traced")]

mod generated;

use std::{net::SocketAddr, num::NonZeroU16, time::Duration};

use serde::{Deserialize, de::DeserializeOwned};

use super::*;
use crate::{Pid, Reply, mutations};

const FIXTURE: &str = include_str!("../../fixtures/layout-1.txt");

fn layout<T: DeserializeOwned>() -> Layout {
    Layout::new("test", 1, tracer::trace::<T>(&[]).unwrap())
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
    assert!(tracer::trace::<Point<Sku>>(&["SKU-1"]).is_ok());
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
        tracer::trace::<T>(&[]).unwrap_err()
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

impl crate::Wire for SkipsInTheMiddle {
    const NAME: &'static str = "test.skips";
    const VERSION: u16 = 1;
}

#[test]
fn variant_after_a_skipped_one_is_found() {
    assert!(tracer::trace_wire::<SkipsInTheMiddle>().unwrap_err().starts_with("`Appended` follows"));
}
