//! Turns a traced graph into JSON Schema, as OpenAPI 3.1 has it. The forms are those of serde_json.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::graph::{Form, Graph};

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
        "()" => json!({ "type": "null" }),
        "bool" => json!({ "type": "boolean" }),
        "char" | "String" => json!({ "type": "string" }),
        "f32" | "f64" => json!({ "type": "number" }),
        "i8" | "i16" | "i32" | "i64" | "i128" => json!({ "type": "integer" }),
        "u8" | "u16" | "u32" | "u64" | "u128" => json!({ "type": "integer", "minimum": 0 }),
        "Vec<u8>" => json!({ "type": "array", "items": primitive("u8") }),
        _ => json!({}),
    }
}

fn closed_object(properties: Map<String, Value>, required: Vec<String>) -> Value {
    json!({ "type": "object", "properties": properties, "required": required, "additionalProperties": false })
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
            let name = self.free_name(&type_name);
            self.names.insert(node.definition, name.clone());
            let schema = self.define(id);
            self.components.insert(name, schema);
        }
        json!({ "$ref": format!("#/components/schemas/{}", self.names[&node.definition]) })
    }

    /// Each use of a generic type, such as `Result`, has the same name in serde.
    fn free_name(&self, type_name: &str) -> String {
        let is_allowed = |character: char| character.is_ascii_alphanumeric() || "._-".contains(character);
        let base = format!("{}.{type_name}", self.prefix).replace(|character| !is_allowed(character), "_");
        let mut name = base.clone();
        let mut number = 1;
        while self.names.values().any(|used| *used == name) {
            number += 1;
            name = format!("{base}{number}");
        }
        name
    }

    fn define(&mut self, id: usize) -> Value {
        let node = &self.graph.nodes[id];
        let first = node.children.start;
        match node.form {
            Form::Unknown | Form::Absent | Form::Wrapper("Reply") => json!({}),
            Form::Primitive(name) => primitive(name),
            Form::Wrapper("Option") => json!({ "anyOf": [self.of(first), primitive("()")] }),
            Form::Wrapper(_) => json!({ "type": "array", "items": self.of(first) }),
            Form::Map => json!({ "type": "object", "additionalProperties": self.of(first + 1) }),
            Form::Newtype => self.of(first),
            Form::Tuple(_) => self.tuple(node.children.clone().collect()),
            Form::Struct(names) => self.object(names.iter().copied().zip(node.children.clone()).collect()),
            Form::Enum(names) => self.variants(names.iter().copied().zip(node.children.clone()).collect()),
        }
    }

    pub(super) fn tuple(&mut self, elements: Vec<usize>) -> Value {
        let items = Vec::from_iter(elements.into_iter().map(|element| self.of(element)));
        json!({ "type": "array", "minItems": items.len(), "maxItems": items.len(), "prefixItems": items })
    }

    pub(super) fn object(&mut self, fields: Vec<(&str, usize)>) -> Value {
        let mut properties = Map::new();
        let mut required = Vec::new();
        for (name, field) in fields {
            properties.insert(name.to_owned(), self.of(field));
            if self.graph.nodes[field].form != Form::Wrapper("Option") {
                required.push(name.to_owned());
            }
        }
        closed_object(properties, required)
    }

    /// A variant without data is its name, and any other is an object with one member.
    fn variants(&mut self, variants: Vec<(&str, usize)>) -> Value {
        let mut plain = Vec::new();
        let mut choices = Vec::new();
        for (name, content) in variants {
            if self.graph.nodes[content].form == Form::UNIT {
                plain.push(name);
            } else {
                choices.push(closed_object(Map::from_iter([(name.to_owned(), self.of(content))]), vec![name.to_owned()]));
            }
        }
        if !plain.is_empty() {
            choices.insert(0, json!({ "type": "string", "enum": plain }));
        }
        if choices.len() == 1 { choices.remove(0) } else { json!({ "oneOf": choices }) }
    }
}
