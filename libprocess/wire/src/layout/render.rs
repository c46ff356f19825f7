//! Turns a traced graph into definitions. A newtype becomes its content and a map a list of pairs, as in the codec.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{
    ALIAS, Definition, Kind, Member, Shape, UNKNOWN,
    graph::{Form, Graph, ROOT},
};
use crate::address::escape;

struct Renderer<'a> {
    graph: &'a Graph,
    names: BTreeMap<usize, String>,
    used_names: BTreeSet<String>,
    /// Nodes that have a name, but no definition yet.
    undefined: VecDeque<usize>,
}

pub(super) fn shape(graph: &Graph) -> Shape {
    let mut renderer = Renderer { graph, names: BTreeMap::new(), used_names: BTreeSet::new(), undefined: VecDeque::new() };
    // A user's type may be called `Pid` or `String` too.
    for node in &graph.nodes {
        if let Form::Primitive(name) = node.form {
            renderer.used_names.insert(name.to_owned());
        }
    }
    let root = renderer.type_name(ROOT);
    let mut definitions = BTreeMap::new();
    while let Some(id) = renderer.undefined.pop_front() {
        definitions.insert(renderer.names[&id].clone(), renderer.definition(id));
    }
    Shape { root, definitions }
}

impl Renderer<'_> {
    fn definition(&mut self, id: usize) -> Definition {
        let node = &self.graph.nodes[id];
        let kind = if matches!(node.form, Form::Enum(_)) { Kind::Enum } else { Kind::Struct };
        let mut members = Vec::new();
        for (position, child) in node.children.clone().enumerate() {
            let name = escape(&node.form.child_name(position)).to_string();
            members.push(Member { name, type_name: self.type_name(child) });
        }
        Definition { kind, members }
    }

    fn type_name(&mut self, id: usize) -> String {
        let node = &self.graph.nodes[id];
        match node.form {
            Form::Unknown => UNKNOWN.to_owned(),
            Form::Absent => ALIAS.to_owned(),
            Form::Primitive(name) => name.to_owned(),
            Form::Wrapper(wrapper) => format!("{wrapper}<{}>", self.type_name(node.children.start)),
            Form::Map => format!("Vec<{}>", self.definition_name(id)),
            Form::Newtype if !self.wraps_endlessly(id) => self.type_name(node.children.start),
            Form::Newtype | Form::Tuple(_) | Form::Struct(_) | Form::Enum(_) => self.definition_name(node.definition),
        }
    }

    /// True for a type such as `struct Tree(Vec<Tree>)`, which cannot be replaced by its content.
    fn wraps_endlessly(&self, mut id: usize) -> bool {
        for _ in 0..self.graph.nodes.len() {
            let node = &self.graph.nodes[id];
            if !matches!(node.form, Form::Newtype | Form::Wrapper(_)) {
                return false;
            }
            id = node.children.start;
        }
        true
    }

    fn definition_name(&mut self, id: usize) -> String {
        if let Some(name) = self.names.get(&id) {
            return name.clone();
        }
        let base = self.graph.nodes[id].name.map_or_else(|| self.graph.place(id), str::to_owned);
        let mut name = escape(&base).to_string();
        let mut number = 1;
        while self.used_names.contains(&name) {
            number += 1;
            name = format!("{}#{number}", escape(&base));
        }
        self.used_names.insert(name.clone());
        self.names.insert(id, name.clone());
        self.undefined.push_back(id);
        name
    }
}
