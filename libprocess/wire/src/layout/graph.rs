//! What is known about a type while it is traced: a tree with one node for each field, variant and element.
//!
//! A named type has children only where it was first met. Its other nodes refer to that one, which ends any recursion.

use std::collections::BTreeMap;

pub(super) type Names = &'static [&'static str];

pub(super) const ROOT: usize = 0;

/// What a `Deserialize` implementation asked for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Form {
    /// Not reached yet.
    Unknown,
    /// Listed by serde, but never read. Each `#[serde(alias)]` adds one.
    Absent,
    Primitive(&'static str),
    /// `Option`, `Vec` or `Reply`: a value can be built without the child.
    Wrapper(&'static str),
    Map,
    Newtype,
    Tuple(usize),
    Struct(Names),
    Enum(Names),
}

impl Form {
    pub(super) const UNIT: Form = Form::Primitive("()");
    /// The content of a variant without data, in a trace for JSON. The codec does not tell `Ok` from `Ok(())`, but JSON does.
    pub(super) const NO_DATA: Form = Form::Primitive("no data");

    fn child_count(self) -> usize {
        match self {
            Form::Unknown | Form::Absent | Form::Primitive(_) => 0,
            Form::Wrapper(_) | Form::Newtype => 1,
            Form::Map => 2,
            Form::Tuple(length) => length,
            Form::Struct(names) | Form::Enum(names) => names.len(),
        }
    }

    pub(super) fn child_name(self, position: usize) -> String {
        match self {
            Form::Struct(names) | Form::Enum(names) => names[position].to_owned(),
            _ => position.to_string(),
        }
    }
}

/// Identifies a named type.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TypeName {
    pub(super) serde: &'static str,
    /// The Rust name of its visitor. Unlike serde's name, it includes the module and the generic arguments.
    pub(super) visitor: &'static str,
}

pub(super) struct Node {
    pub(super) form: Form,
    pub(super) name: Option<&'static str>,
    pub(super) parent: usize,
    pub(super) children: std::ops::Range<usize>,
    /// The first node of the same named type, or this node.
    pub(super) definition: usize,
    /// How many sample values were rejected here.
    pub(super) rejections: usize,
    /// For an enum, the position of the variant from which to build a value.
    pub(super) simplest_variant: usize,
}

pub(super) struct Graph {
    pub(super) nodes: Vec<Node>,
    definitions: BTreeMap<(TypeName, Form), usize>,
}

impl Graph {
    pub(super) fn new() -> Graph {
        let mut graph = Graph { nodes: Vec::new(), definitions: BTreeMap::new() };
        graph.add(ROOT);
        graph
    }

    fn add(&mut self, parent: usize) {
        self.nodes.push(Node {
            form: Form::Unknown,
            name: None,
            parent,
            children: 0..0,
            definition: self.nodes.len(),
            rejections: 0,
            simplest_variant: 0,
        });
    }

    /// Sets the form of a node that was unknown.
    pub(super) fn define(&mut self, id: usize, form: Form, name: Option<TypeName>) {
        let definition = match name {
            Some(name) => *self.definitions.entry((name, form)).or_insert(id),
            None => id,
        };
        let children = if definition == id {
            let first = self.nodes.len();
            for _ in 0..form.child_count() {
                self.add(id);
            }
            first..self.nodes.len()
        } else {
            self.nodes[definition].children.clone()
        };
        let node = &mut self.nodes[id];
        node.form = form;
        node.name = name.map(|name| name.serde);
        node.definition = definition;
        node.children = children;
    }

    /// The nodes from `id` up to the root.
    pub(super) fn ancestry(&self, mut id: usize) -> Vec<usize> {
        let mut ancestry = vec![id];
        while id != ROOT {
            id = self.nodes[id].parent;
            ancestry.push(id);
        }
        ancestry
    }

    /// Names a node by the nearest named type around it, as in `Request.Put.key`.
    pub(super) fn place(&self, id: usize) -> String {
        if id == ROOT {
            return self.nodes[ROOT].name.unwrap_or("value").to_owned();
        }
        let parent_id = self.nodes[id].parent;
        let parent = &self.nodes[parent_id];
        let outer = parent.name.map_or_else(|| self.place(parent_id), str::to_owned);
        match parent.form {
            Form::Wrapper(_) | Form::Newtype => outer,
            form => format!("{outer}.{}", form.child_name(id - parent.children.start)),
        }
    }

    /// Chooses for each enum a variant that, as far as is known, neither recurses nor rejects all samples.
    pub(super) fn choose_variants(&mut self, max_rejections: usize) {
        let mut is_buildable = vec![false; self.nodes.len()];
        let mut has_changed = true;
        while std::mem::take(&mut has_changed) {
            for id in (0..self.nodes.len()).rev() {
                let node = &self.nodes[id];
                if is_buildable[id] || node.rejections >= max_rejections {
                    continue;
                }
                let mut children = node.children.clone().filter(|child| self.nodes[*child].form != Form::Absent);
                is_buildable[id] = match node.form {
                    Form::Newtype | Form::Tuple(_) | Form::Struct(_) => children.all(|child| is_buildable[child]),
                    Form::Enum(_) => {
                        let variant = children.position(|child| is_buildable[child]);
                        self.nodes[id].simplest_variant = variant.unwrap_or(0);
                        variant.is_some()
                    }
                    _ => true,
                };
                has_changed |= is_buildable[id];
            }
        }
    }
}
