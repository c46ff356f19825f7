//! A seeded property test: random families of mutually recursive types trace to exactly their definitions.

use proptest::{
    collection::vec,
    prelude::*,
    sample::Index,
    test_runner::{Config, RngSeed},
};
use serde::de::{self, DeserializeSeed, Deserializer, VariantAccess};

use super::{
    super::{explorer::explore, samples::Samples, tracer::Tracer},
    *,
};

const TYPE_NAMES: [&str; 6] = ["A", "B", "C", "D", "E", "F"];
const MEMBER_NAMES: &[&str] = &["a", "b", "c", "d"];

#[derive(Clone, Debug)]
enum Type {
    Number,
    Url,
    Pid,
    Option(Box<Type>),
    Vec(Box<Type>),
    Named(usize),
}

impl Type {
    fn name(&self) -> String {
        match self {
            Type::Number => "u64".to_owned(),
            Type::Url => "String".to_owned(),
            Type::Pid => "Pid".to_owned(),
            Type::Option(inner) => format!("Option<{}>", inner.name()),
            Type::Vec(inner) => format!("Vec<{}>", inner.name()),
            Type::Named(number) => TYPE_NAMES[*number].to_owned(),
        }
    }
}

type Family = Vec<(Kind, Vec<Type>)>;

/// Every type has a finite value: the fields of a struct, and one variant of an enum, directly contain only later types.
fn family() -> impl Strategy<Value = Family> {
    let named = (0..TYPE_NAMES.len()).prop_map(Type::Named);
    let leaf = prop_oneof![1 => Just(Type::Number), 1 => Just(Type::Url), 1 => Just(Type::Pid), 6 => named];
    let member = prop_oneof![
        4 => leaf.clone(),
        1 => leaf.clone().prop_map(|inner| Type::Option(Box::new(inner))),
        1 => leaf.prop_map(|inner| Type::Vec(Box::new(inner))),
    ];
    let kind = prop_oneof![Just(Kind::Struct), Just(Kind::Enum)];
    vec((kind, vec(member, 1..=MEMBER_NAMES.len()), any::<Index>()), TYPE_NAMES.len()).prop_map(|drawn| {
        let mut family = Family::new();
        for (kind, mut members, finite_variant) in drawn {
            let finite_variant = finite_variant.index(members.len());
            for (position, member) in members.iter_mut().enumerate() {
                let must_be_finite = kind == Kind::Struct || position == finite_variant;
                if must_be_finite && matches!(member, Type::Named(number) if *number <= family.len()) {
                    *member = Type::Option(Box::new(member.clone()));
                }
            }
            family.push((kind, members));
        }
        family
    })
}

/// Deserialises a type of a family, as derived code would.
#[derive(Clone, Copy)]
struct Reader<'a>(&'a Family, &'a Type);

impl<'a> Reader<'a> {
    fn members(self) -> &'a [Type] {
        match self.1 {
            Type::Option(inner) | Type::Vec(inner) => std::slice::from_ref(inner),
            Type::Named(number) => &self.0[*number].1,
            Type::Number | Type::Url | Type::Pid => &[],
        }
    }
}

impl<'de> DeserializeSeed<'de> for Reader<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<(), D::Error> {
        let names = &MEMBER_NAMES[..self.members().len()];
        match self.1 {
            Type::Number => u64::deserialize(input).map(drop),
            Type::Url => Url::deserialize(input).map(drop),
            Type::Pid => <Pid>::deserialize(input).map(drop),
            Type::Option(_) => input.deserialize_option(self),
            Type::Vec(_) => input.deserialize_seq(self),
            Type::Named(number) => match self.0[*number].0 {
                Kind::Struct => input.deserialize_struct(TYPE_NAMES[*number], names, self),
                Kind::Enum => input.deserialize_enum(TYPE_NAMES[*number], names, self),
            },
        }
    }
}

impl<'de> de::Visitor<'de> for Reader<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.1.name())
    }

    fn visit_none<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_some<D: Deserializer<'de>>(self, input: D) -> Result<(), D::Error> {
        Reader(self.0, &self.members()[0]).deserialize(input)
    }

    fn visit_seq<A: de::SeqAccess<'de>>(self, mut input: A) -> Result<(), A::Error> {
        for member in self.members() {
            input.next_element_seed(Reader(self.0, member))?;
        }
        Ok(())
    }

    fn visit_enum<A: de::EnumAccess<'de>>(self, input: A) -> Result<(), A::Error> {
        let (position, variant) = input.variant::<usize>()?;
        variant.newtype_variant_seed(Reader(self.0, &self.members()[position]))
    }
}

fn trace(family: &Family) -> Layout {
    let shape = explore(Samples::new(&[]), &|explorer| Reader(family, &Type::Named(0)).deserialize(Tracer(explorer)).err());
    Layout::new("test", 1, shape.unwrap().shape)
}

/// Adds the definitions of all types that `reader` contains.
fn define(reader: Reader<'_>, definitions: &mut BTreeMap<String, Definition>) {
    if let Type::Named(number) = reader.1 {
        let member = |(member, name): (&Type, &&str)| Member { name: (*name).to_owned(), type_name: member.name() };
        let members = reader.members().iter().zip(MEMBER_NAMES).map(member).collect();
        if definitions.insert(reader.1.name(), Definition { kind: reader.0[*number].0, members }).is_some() {
            return;
        }
    }
    for member in reader.members() {
        define(Reader(reader.0, member), definitions);
    }
}

proptest! {
    #![proptest_config(Config { cases: 2000, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

    #[test]
    fn tracing_finds_every_definition(family in family()) {
        let mut expected = BTreeMap::new();
        define(Reader(&family, &Type::Named(0)), &mut expected);
        let traced = trace(&family);
        prop_assert_eq!(&traced.shape.definitions, &expected);
        prop_assert_eq!(&*Layout::parse(traced.text()).unwrap(), &traced);
    }

    #[test]
    fn changed_member_is_noticed(mut family in family(), changed in 0..TYPE_NAMES.len(), member: Index) {
        let before = trace(&family);
        let member = member.get_mut(&mut family[changed].1);
        *member = Type::Vec(Box::new(member.clone()));
        let is_used = before.shape.definitions.contains_key(TYPE_NAMES[changed]);
        prop_assert_eq!(before.difference(&trace(&family)).is_some(), is_used);
    }
}
