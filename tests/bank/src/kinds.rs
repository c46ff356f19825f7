//! Hands out samples of every kind of serde value as JSON, and checks that they come back unchanged. It prints its address.
//!
//! For each kind, `GetKIND` replies with the current sample. `PutKIND` compares its body with that, and moves to the next sample.
//! `Report` replies with the kinds for which a sample has not come back, and starts again. See `tests/systems/catalogue/openapi.py`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    net::IpAddr,
    process::ExitCode,
    time::Duration,
};

use libprocess::{os::blocking, prelude::*};
use serde_bytes::ByteBuf;

/// No kind has more samples. A client must get and put each kind this often.
const ROUNDS: usize = 8;
/// Above 32 bits, and still exact in JavaScript.
const LARGE: u64 = (1 << 53) - 1;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Marker;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Empty {}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Id(u64);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Point(f64, f64);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Line {
    article: String,
    count: u32,
    note: Option<String>,
}

/// Has the required fields of a [`Line`], and more.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct PricedLine {
    article: String,
    count: u32,
    unit_price: f64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Colour {
    Red,
    Green,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Shape {
    Dot,
    Nothing(()),
    Circle(f64),
    Pair(u8, String),
    Rectangle { width: u64, height: u64 },
    Blank {},
    Labelled(Option<String>),
}

/// Generators derive the same name from this type as from the variant `Shape::Rectangle`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct ShapeRectangle {
    area: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Folder {
    name: String,
    folders: Vec<Folder>,
    link: Option<Box<Folder>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Expression {
    Number(i64),
    Negated(Box<Expression>),
    Sum(Vec<Expression>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Tree(Vec<Tree>);

fn line() -> Line {
    Line { article: "a1".to_owned(), count: u32::MAX, note: None }
}

fn priced_line() -> PricedLine {
    PricedLine { article: "a2".to_owned(), count: 0, unit_price: 0.1 }
}

fn shapes() -> Vec<Shape> {
    vec![
        Shape::Dot,
        Shape::Nothing(()),
        Shape::Circle(0.1),
        Shape::Pair(1, "a".to_owned()),
        Shape::Rectangle { width: LARGE, height: 0 },
        Shape::Blank {},
        Shape::Labelled(None),
        Shape::Labelled(Some("a".to_owned())),
    ]
}

fn folder() -> Folder {
    let leaf = Folder { name: "b".to_owned(), folders: Vec::new(), link: None };
    Folder { name: "a".to_owned(), folders: vec![leaf.clone()], link: Some(Box::new(leaf)) }
}

fn expression() -> Expression {
    Expression::Sum(vec![Expression::Number(1), Expression::Negated(Box::new(Expression::Number(2)))])
}

fn sample<T>(samples: impl Into<Vec<T>>, round: usize) -> T {
    let mut samples = samples.into();
    assert!(samples.len() <= ROUNDS);
    samples.swap_remove(round % samples.len())
}

/// The kinds in `fields` are also the fields of one struct, since generators treat a field and a whole body differently.
macro_rules! kinds {
    (
        fields { $($field:ident, $get_field:ident, $put_field:ident: $field_type:ty = $field_samples:expr;)* }
        others { $($others:tt)* }
    ) => {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Fields {
            $($field: $field_type,)*
        }

        fn fields() -> Vec<Fields> {
            Vec::from_iter((0..ROUNDS).map(|round| Fields { $($field: sample($field_samples, round),)* }))
        }

        kinds! { $($get_field, $put_field: $field_type = $field_samples;)* $($others)* }
    };
    ($($get:ident, $put:ident: $type:ty = $samples:expr;)*) => {
        #[derive(Debug, Serialize, Deserialize, Wire)]
        #[wire(name = "kinds.message", version = 1)]
        #[allow(clippy::box_collection, reason = "every value is boxed, for the sake of the large ones")]
        enum Message {
            $($get(Reply<$type>), $put(Box<$type>, Reply<bool>),)*
            Report(Reply<BTreeMap<String, String>>),
        }

        const KINDS: &[&str] = &[$(stringify!($put),)*];

        impl Kinds {
            fn dispatch(&mut self, message: Message) {
                match message {
                    $(
                        Message::$get(reply) => reply.send(sample($samples, self.progress(stringify!($put)).round)),
                        Message::$put(value, reply) => reply.send(self.progress(stringify!($put)).check(*value, $samples)),
                    )*
                    Message::Report(reply) => reply.send(self.report()),
                }
            }
        }
    };
}

kinds! {
    fields {
        unit, GetUnit, PutUnit: () = [()];
        marker, GetMarker, PutMarker: Marker = [Marker];
        flag, GetFlag, PutFlag: bool = [false, true];
        byte, GetByte, PutByte: u8 = [0, u8::MAX];
        small, GetSmall, PutSmall: (i8, i16, u16) = [(i8::MIN, i16::MIN, u16::MAX)];
        signed, GetSigned, PutSigned: i32 = [i32::MIN, i32::MAX];
        unsigned, GetUnsigned, PutUnsigned: u32 = [0, u32::MAX];
        signed_long, GetSignedLong, PutSignedLong: i64 = [-(LARGE as i64), LARGE as i64];
        unsigned_long, GetUnsignedLong, PutUnsignedLong: u64 = [0, LARGE];
        signed_wide, GetSignedWide, PutSignedWide: i128 = [-i128::from(LARGE)];
        unsigned_wide, GetUnsignedWide, PutUnsignedWide: u128 = [u128::from(LARGE)];
        single, GetSingle, PutSingle: f32 = [0.1, f32::MAX, 1.0];
        precise, GetPrecise, PutPrecise: f64 = [0.1, 1e300, 16_777_217.0, std::f64::consts::PI];
        letter, GetLetter, PutLetter: char = ['a', '🦀'];
        text, GetText, PutText: String = ["", "null", "17", "ü \"\\\n"].map(str::to_owned);
        bytes, GetBytes, PutBytes: ByteBuf = [ByteBuf::new(), ByteBuf::from([0, 255])];
        address, GetAddress, PutAddress: IpAddr = [IpAddr::from([127, 0, 0, 1])];
        duration, GetDuration, PutDuration: Duration = [Duration::new(LARGE, 1)];
        id, GetId, PutId: Id = [Id(LARGE)];
        point, GetPoint, PutPoint: Point = [Point(0.1, -1e300)];
        empty, GetEmpty, PutEmpty: Empty = [Empty {}];
        line, GetLine, PutLine: Line = [line(), Line { note: Some(String::new()), ..line() }];
        colour, GetColour, PutColour: Colour = [Colour::Red, Colour::Green];
        shape, GetShape, PutShape: Shape = shapes();
        namesake, GetNamesake, PutNamesake: ShapeRectangle = [ShapeRectangle { area: 1 }];
        done, GetDone, PutDone: Result<(), String> = [Ok(()), Err("no".to_owned())];
        outcome, GetOutcome, PutOutcome: Result<Line, Colour> = [Ok(line()), Err(Colour::Red)];
        looked_up, GetLookedUp, PutLookedUp: Result<Option<Id>, Colour> = [Ok(None), Ok(Some(Id(0))), Err(Colour::Red)];
        found, GetFound, PutFound: Result<Option<u64>, ()> = [Ok(None), Ok(Some(0)), Ok(Some(LARGE)), Err(())];
        maybe_number, GetMaybeNumber, PutMaybeNumber: Option<u64> = [None, Some(0), Some(LARGE)];
        maybe_line, GetMaybeLine, PutMaybeLine: Option<Line> = [None, Some(line())];
        maybe_colour, GetMaybeColour, PutMaybeColour: Option<Colour> = [None, Some(Colour::Green)];
        maybe_shape, GetMaybeShape, PutMaybeShape: Option<Shape> = [None, Some(Shape::Dot), Some(Shape::Circle(0.1))];
        maybe_list, GetMaybeList, PutMaybeList: Option<Vec<Line>> = [None, Some(Vec::new()), Some(vec![line()])];
        // JSON cannot tell `Some(None)` from `None`.
        maybe_twice, GetMaybeTwice, PutMaybeTwice: Option<Option<bool>> = [None, Some(Some(false))];
        list, GetList, PutList: Vec<Shape> = [Vec::new(), shapes()];
        sparse, GetSparse, PutSparse: Vec<Option<u64>> = [vec![None, Some(0), Some(LARGE)]];
        matrix, GetMatrix, PutMatrix: Vec<Vec<f64>> = [vec![Vec::new(), vec![0.1]]];
        set, GetSet, PutSet: BTreeSet<String> = [BTreeSet::from(["a".to_owned()])];
        array, GetArray, PutArray: [u64; 2] = [[0, LARGE]];
        pairs, GetPairs, PutPairs: Vec<(String, u64)> = [vec![("a".to_owned(), LARGE)]];
        mixed, GetMixed, PutMixed: (Line, Colour, f64, ()) = [(line(), Colour::Red, 0.1, ())];
        partial, GetPartial, PutPartial: (String, Option<u64>) = [(String::new(), None), (String::new(), Some(LARGE))];
        similar, GetSimilar, PutSimilar: (Line, PricedLine) = [(line(), priced_line())];
        lists, GetLists, PutLists: (Vec<Line>, Vec<u8>) = [(vec![line()], vec![1])];
        by_name, GetByName, PutByName: BTreeMap<String, Line> = [BTreeMap::new(), [("a".to_owned(), line())].into()];
        by_number, GetByNumber, PutByNumber: BTreeMap<u64, Option<f64>> = [BTreeMap::from([(1, None), (LARGE, Some(0.1))])];
        folder, GetFolder, PutFolder: Folder = [folder()];
        expression, GetExpression, PutExpression: Expression = [expression()];
        tree, GetTree, PutTree: Tree = [Tree(vec![Tree(Vec::new()), Tree(vec![Tree(Vec::new())])])];
    }
    others {
        GetFields, PutFields: Fields = fields();
        GetLongest, PutLongest: i64 = [i64::MIN, i64::MAX];
        GetLongestUnsigned, PutLongestUnsigned: u64 = [u64::MAX];
        GetLongestPair, PutLongestPair: (String, i64) = [("a".to_owned(), i64::MAX)];
    }
}

#[derive(Default)]
struct Progress {
    round: usize,
    difference: Option<String>,
}

impl Progress {
    fn check<T: Debug + PartialEq>(&mut self, value: T, samples: impl Into<Vec<T>>) -> bool {
        let expected = sample(samples, self.round);
        self.round += 1;
        if value != expected {
            self.difference = Some(format!("{expected:?} came back as {value:?}"));
        }
        value == expected
    }
}

#[derive(Default)]
struct Kinds(BTreeMap<&'static str, Progress>);

impl Kinds {
    fn progress(&mut self, kind: &'static str) -> &mut Progress {
        self.0.entry(kind).or_default()
    }

    fn report(&mut self) -> BTreeMap<String, String> {
        let mut faults = BTreeMap::new();
        for kind in KINDS {
            let Progress { round, difference } = self.0.remove(kind).unwrap_or_default();
            let fault = match difference {
                Some(difference) => difference,
                None if round < ROUNDS => format!("only {round} samples came back"),
                None => continue,
            };
            faults.insert(kind.trim_start_matches("Put").to_owned(), fault);
        }
        faults
    }
}

impl Actor for Kinds {
    type Args = ();
    type Message = Message;

    async fn start((): (), _: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Kinds::default())
    }

    async fn handle(&mut self, message: Message, _: &mut Context<Self>) -> Result<(), Exit> {
        self.dispatch(message);
        Ok(())
    }
}

async fn serve() -> Result<Exit, Exit> {
    let node = Node::builder().bind("127.0.0.1:0").threads(1).start().await?;
    let kinds = node.spawn::<Kinds>("kinds", ()).await?;
    node.accept_json::<Message>("kinds")?;
    println!("{}", node.address());
    Ok(node.wait_for_exit(&kinds).await)
}

fn main() -> ExitCode {
    let (Ok(cause) | Err(cause)) = blocking::wait(serve());
    eprintln!("json-kinds: {cause}");
    ExitCode::FAILURE
}
