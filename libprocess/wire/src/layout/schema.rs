//! Turns a traced graph into JSON Schema, as OpenAPI 3.1 has it. The forms are those of serde_json.
//!
//! Of the schemas that describe a form, it uses one that generators of clients understand. `tests/systems/openapi` runs them.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::graph::{Form, Graph, Node};

const OPTION: Form = Form::Wrapper("Option");

pub(super) struct Schemas<'a> {
    graph: &'a Graph,
    /// Keeps the names of several message types apart in one document.
    prefix: &'a str,
    /// By the first node of each named type.
    names: BTreeMap<usize, String>,
    pub(super) components: Map<String, Value>,
}

fn primitive(name: &str) -> Value {
    match name {
        // For the type `null` alone, generators write no valid Go or Python. A nullable type that allows only null is the same.
        "()" => json!({ "type": ["boolean", "null"], "enum": [null] }),
        "bool" => json!({ "type": "boolean" }),
        "char" | "String" => json!({ "type": "string" }),
        "f32" => json!({ "type": "number", "format": "float" }),
        "f64" => json!({ "type": "number", "format": "double" }),
        "i8" => integer("int32", i8::MIN.into(), i8::MAX.into()),
        "u8" => integer("int32", 0, u8::MAX.into()),
        "i16" => integer("int32", i16::MIN.into(), i16::MAX.into()),
        "u16" => integer("int32", 0, u16::MAX.into()),
        "i32" => json!({ "type": "integer", "format": "int32" }),
        "u32" => integer("int64", 0, u32::MAX.into()),
        // A call's integers have at most 64 bits.
        "i64" | "i128" => json!({ "type": "integer", "format": "int64" }),
        "u64" | "u128" => json!({ "type": "integer", "format": "int64", "minimum": 0, "x-go-type": "uint64" }),
        "Vec<u8>" => json!({ "type": "array", "items": primitive("u8") }),
        _ => json!({}),
    }
}

/// Generators know only the formats `int32` and `int64`, and take any other for 32 bits.
fn integer(format: &str, minimum: i64, maximum: i64) -> Value {
    json!({ "type": "integer", "format": format, "minimum": minimum, "maximum": maximum })
}

fn closed_object(properties: Map<String, Value>, required: Vec<String>) -> Value {
    json!({ "type": "object", "properties": properties, "required": required, "additionalProperties": false })
}

fn reference(component: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{component}") })
}

/// What a generator keeps of a component's name. `Shape.Line` and `ShapeLine` would be the same class.
fn class_name(component: &str) -> String {
    component.replace(['.', '_', '-'], "").to_ascii_lowercase()
}

impl<'a> Schemas<'a> {
    pub(super) fn new(graph: &'a Graph, prefix: &'a str) -> Schemas<'a> {
        Schemas { graph, prefix, names: BTreeMap::new(), components: Map::new() }
    }

    /// A named type becomes a reference to one of the components.
    pub(super) fn of(&mut self, id: usize) -> Value {
        let node = &self.graph.nodes[id];
        // A generator of clients may give the object of a variant's fields the same name as the object around it.
        let is_variant = matches!(node.form, Form::Struct(_)) && node.name.is_none();
        let Some(type_name) = node.name.map(str::to_owned).or(is_variant.then(|| self.graph.place(id))) else {
            return self.define(id);
        };
        if !self.names.contains_key(&node.definition) {
            let name = self.reserve(&format!("{}.{type_name}", self.prefix));
            self.names.insert(node.definition, name.clone());
            let schema = self.define(id);
            self.components.insert(name, schema);
        }
        reference(&self.names[&node.definition])
    }

    /// The schema of a whole body or reply. `name` is for the component that an `Option` needs there.
    pub(super) fn of_whole(&mut self, id: usize, name: &str) -> Value {
        if self.content(id).form == Form::UNIT {
            return json!({ "description": "Always null" });
        }
        if !self.may_be_null(id) {
            return self.of(id);
        }
        // Go generators drop the null of `anyOf: [T, null]` here, and would read `None` as 0. They keep it in a longer union.
        let value = self.of(self.unwrap(id, &[Form::Newtype, OPTION]));
        let mut again = value.clone();
        again["description"] = "The same again, so that generators keep the null".into();
        let name = self.reserve(&format!("{}.{name}", self.prefix));
        self.components.insert(name.clone(), json!({ "anyOf": [value, again, { "type": "null" }] }));
        reference(&name)
    }

    /// Returns a free name for a component. Each use of a generic type, such as `Result`, has the same name in serde.
    fn reserve(&mut self, wanted: &str) -> String {
        let is_allowed = |character: char| character.is_ascii_alphanumeric() || "._-".contains(character);
        let base = wanted.replace(|character| !is_allowed(character), "_");
        let mut name = base.clone();
        let mut number = 1;
        while self.components.keys().any(|used| class_name(used) == class_name(&name)) {
            number += 1;
            name = format!("{base}{number}");
        }
        self.components.insert(name.clone(), Value::Null);
        name
    }

    fn define(&mut self, id: usize) -> Value {
        let node = &self.graph.nodes[id];
        let first = node.children.start;
        match node.form {
            Form::Unknown | Form::Absent | Form::Wrapper("Reply") => json!({}),
            Form::Primitive(name) => primitive(name),
            OPTION if self.may_be_null(first) => self.part(id, first),
            OPTION => json!({ "anyOf": [self.part(id, first), { "type": "null" }] }),
            Form::Wrapper(_) => json!({ "type": "array", "items": self.part(id, first) }),
            Form::Map => json!({ "type": "object", "additionalProperties": self.of(first + 1) }),
            Form::Newtype => self.part(id, first),
            Form::Tuple(_) => self.tuple(node.children.clone().collect()),
            Form::Struct(names) => self.object(names.iter().copied().zip(node.children.clone()).collect()),
            Form::Enum(names) => self.variants(id, names.iter().copied().zip(node.children.clone()).collect()),
        }
    }

    fn may_be_null(&self, id: usize) -> bool {
        matches!(self.graph.nodes[self.unwrap(id, &[Form::Newtype])].form, Form::UNIT | OPTION)
    }

    /// The schema of an element or other direct part of `whole`.
    ///
    /// Generators can only make a recursive type of an object. So where one such as `Tree(Vec<Tree>)` meets itself without an
    /// object in between, it allows any value.
    fn part(&mut self, whole: usize, part: usize) -> Value {
        let nodes = &self.graph.nodes;
        let is_object = |id: &usize| matches!(nodes[*id].form, Form::Map | Form::Struct(_) | Form::Enum(_));
        let mut around = self.graph.ancestry(whole).into_iter().take_while(|id| !is_object(id));
        if around.any(|id| id == nodes[part].definition) { json!({}) } else { self.of(part) }
    }

    /// Python and Go clients make a tuple a list of a union, and take for each element the first alternative that fits.
    pub(super) fn tuple(&mut self, elements: Vec<usize>) -> Value {
        let schemas = Vec::from_iter(elements.iter().map(|element| self.part(self.graph.nodes[*element].parent, *element)));
        let mut tuple = json!({ "type": "array", "minItems": elements.len(), "maxItems": elements.len(), "items": {} });
        let has_null = elements.iter().any(|element| self.may_be_null(*element));
        let mut alternatives: Vec<(usize, &Value)> = Vec::new();
        for (element, schema) in elements.into_iter().zip(&schemas) {
            if alternatives.iter().any(|(_, earlier)| *earlier == schema) {
                continue;
            }
            if alternatives.iter().any(|(earlier, _)| self.may_be_read_as(element, *earlier)) {
                tuple["description"] = format!("Its elements have these schemas: {}", Value::from(schemas.clone())).into();
                return tuple;
            }
            alternatives.push((element, schema));
        }
        let mut alternatives = Vec::from_iter(alternatives.into_iter().map(|(_, schema)| schema));
        // A type that would round a number comes after those that would not.
        alternatives.sort_by_key(|schema| ["double", "float"].iter().position(|format| schema["format"] == *format));
        match alternatives[..] {
            [] => {}
            [only] => tuple["items"] = only.clone(),
            _ => {
                // Some clients cannot write the null of a union.
                if !has_null {
                    tuple["items"] = json!({ "anyOf": alternatives });
                }
                tuple["prefixItems"] = schemas.into();
            }
        }
        tuple
    }

    /// Whether a client could take a value of one type for one of another, and lose a part of it.
    fn may_be_read_as(&self, actual: usize, other: usize) -> bool {
        let (actual, other) = (self.content(actual), self.content(other));
        let is_array = |node: &Node| matches!(node.form, Form::Wrapper("Vec") | Form::Tuple(_) | Form::Primitive("Vec<u8>"));
        match (self.members(actual), self.members(other)) {
            (Some(_), Some(_)) if actual.form == Form::Map || other.form == Form::Map => true,
            (Some(present), Some(wanted)) if matches!(other.form, Form::Enum(_)) => {
                wanted.iter().any(|(name, _)| present.iter().any(|(known, _)| known == name))
            }
            (Some(present), Some(wanted)) => {
                let mut required = wanted.iter().filter(|(_, field)| self.is_required(*field));
                required.all(|(name, _)| present.iter().any(|(known, _)| known == name))
            }
            _ => is_array(actual) && is_array(other),
        }
    }

    /// The type inside any options and newtypes.
    fn content(&self, id: usize) -> &'a Node {
        &self.graph.nodes[self.unwrap(id, &[Form::Newtype, OPTION])]
    }

    fn unwrap(&self, mut id: usize, wrappers: &[Form]) -> usize {
        // `List(Option<Box<List>>)` has no end.
        for _ in 0..self.graph.nodes.len() {
            if !wrappers.contains(&self.graph.nodes[id].form) {
                break;
            }
            id = self.graph.nodes[id].children.start;
        }
        id
    }

    /// The members that are known by name, if a value of this type can be an object.
    fn members(&self, node: &Node) -> Option<Vec<(&'static str, usize)>> {
        match node.form {
            Form::Map => Some(Vec::new()),
            Form::Struct(names) | Form::Enum(names) => {
                let members = names.iter().copied().zip(node.children.clone());
                let members = Vec::from_iter(members.filter(|(_, id)| self.graph.nodes[*id].form != Form::NO_DATA));
                (!members.is_empty() || names.is_empty()).then_some(members)
            }
            _ => None,
        }
    }

    fn is_required(&self, field: usize) -> bool {
        self.graph.nodes[field].form != OPTION
    }

    pub(super) fn object(&mut self, fields: Vec<(&str, usize)>) -> Value {
        let mut properties = Map::new();
        let mut required = Vec::new();
        for (name, field) in fields {
            properties.insert(name.to_owned(), self.of(field));
            if self.is_required(field) {
                required.push(name.to_owned());
            }
        }
        closed_object(properties, required)
    }

    /// A variant without data is its name, and any other is an object with one member.
    fn variants(&mut self, id: usize, variants: Vec<(&str, usize)>) -> Value {
        let mut plain = Vec::new();
        let mut choices = Vec::new();
        let mut nullable_choices = Vec::new();
        for (name, content) in variants {
            if self.graph.nodes[content].form == Form::NO_DATA {
                plain.push(name);
                continue;
            }
            let object = closed_object(Map::from_iter([(name.to_owned(), self.of(content))]), vec![name.to_owned()]);
            let list = if self.may_be_null(content) { &mut nullable_choices } else { &mut choices };
            list.push((format!("{name}Variant"), object));
        }
        // Some clients take a missing member for null, so that a variant such as `Ok(())` fits every object. If there is one
        // such variant, they must take the first choice that fits. If there are more, they must report the ambiguity.
        let keyword = if nullable_choices.len() == 1 { "anyOf" } else { "oneOf" };
        choices.append(&mut nullable_choices);
        if !plain.is_empty() {
            choices.push(("Name".to_owned(), json!({ "type": "string", "enum": plain })));
        }
        if choices.len() <= 1 {
            // An enum without variants has no value to describe.
            return choices.pop().map_or(json!({}), |(_, schema)| schema);
        }
        // Generators cannot make a recursive enum of choices that have no names.
        let enum_name = self.names[&self.graph.nodes[id].definition].clone();
        let mut references = Vec::new();
        for (suffix, schema) in choices {
            let name = self.reserve(&format!("{enum_name}.{suffix}"));
            references.push(reference(&name));
            self.components.insert(name, schema);
        }
        json!({ keyword: references })
    }
}
