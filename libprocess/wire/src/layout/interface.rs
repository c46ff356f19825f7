//! The messages of a type that can be called with JSON: those that hold one `Reply`, and no PID.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use super::{
    explorer::{TraceError, explore_whole},
    graph::{Form, Graph, Node, ROOT},
    samples::Samples,
    schema::Schemas,
    tracer::Tracer,
};
use crate::{Wire, subject};

const REPLY: Form = Form::Wrapper("Reply");

/// The variants of an enum, or a struct under its own name.
pub struct Interface {
    /// By name.
    pub methods: BTreeMap<&'static str, Method>,
    /// The other messages, each with the reason.
    pub refused: BTreeMap<&'static str, &'static str>,
    /// The schemas that those of the methods refer to.
    pub components: Map<String, Value>,
}

/// A message that can be called.
pub struct Method {
    /// `None` for a struct.
    variant: Option<&'static str>,
    shape: Shape,
    /// The schema of the message without its reply and its subject. `None` if nothing is left.
    pub request: Option<Value>,
    /// The schema of the reply's value.
    pub response: Value,
}

/// Where a message has its reply and its subject, which the body leaves out.
#[derive(Clone, Copy)]
enum Shape {
    OnlyReply,
    Struct { reply: &'static str, subject: Option<&'static str> },
    Tuple { reply: usize, subject: Option<usize>, others: usize },
}

/// A request's body has another form than its message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "only this workspace uses it")]
pub enum BodyError {
    #[error("it has no fields; send no body")]
    NoFields,
    #[error("the field `{0}` is its Reply; leave it out")]
    HasReply(&'static str),
    #[error("the field `{0}` is its Subject, which comes from the caller's user token; leave it out")]
    HasSubject(&'static str),
    #[error("the body must be a JSON object")]
    NotObject,
    #[error("the body must be a JSON array of {0} values")]
    NotArray(usize),
}

impl Interface {
    /// Traces `M`. The names of the components start with `prefix`.
    ///
    /// # Errors
    /// A part of the type cannot be traced.
    pub fn of<M: Wire>(prefix: &str) -> Result<Interface, TraceError> {
        let graph = explore_whole(Samples::for_json(M::SAMPLES), &|explorer| M::deserialize(Tracer(explorer)).err())?;
        Interface::from_graph(&graph, prefix)
    }

    fn from_graph(graph: &Graph, prefix: &str) -> Result<Interface, TraceError> {
        // serde lists aliases among the names, which then do not match their positions.
        if let Some(alias) = graph.nodes.iter().find(|node| node.form == Form::Absent) {
            return Err(TraceError::Alias { place: graph.place(alias.parent) });
        }
        let root = &graph.nodes[ROOT];
        let messages = match root.form {
            Form::Enum(names) => names.iter().copied().zip(root.children.clone()).collect(),
            _ => Vec::from_iter(root.name.map(|name| (name, ROOT))),
        };
        let mut schemas = Schemas::new(graph, prefix);
        let mut methods = BTreeMap::new();
        let mut refused = BTreeMap::new();
        for (name, id) in messages {
            match Method::of(graph, id, (id != ROOT).then_some(name), &mut schemas) {
                Ok(method) => _ = methods.insert(name, method),
                Err(reason) => _ = refused.insert(name, reason),
            }
        }
        Ok(Interface { methods, refused, components: schemas.components })
    }
}

/// Whether one of `roots`, or anything in them, is wanted.
fn contains(graph: &Graph, roots: &[usize], is_wanted: fn(&Node) -> bool) -> bool {
    let mut seen = BTreeSet::new();
    let mut unvisited = roots.to_vec();
    while let Some(id) = unvisited.pop() {
        if is_wanted(&graph.nodes[id]) {
            return true;
        }
        if seen.insert(id) {
            unvisited.extend(graph.nodes[id].children.clone());
        }
    }
    false
}

fn is_reply(node: &Node) -> bool {
    node.form == REPLY
}

fn is_subject(node: &Node) -> bool {
    node.name == Some(subject::SERDE_NAME)
}

/// Removes the first field that is wanted, and returns it.
fn take_field(graph: &Graph, fields: &mut Vec<usize>, is_wanted: fn(&Node) -> bool) -> Option<usize> {
    let position = fields.iter().position(|field| is_wanted(&graph.nodes[*field]))?;
    Some(fields.remove(position))
}

impl Method {
    fn of(
        graph: &Graph,
        mut id: usize,
        variant: Option<&'static str>,
        schemas: &mut Schemas,
    ) -> Result<Method, &'static str> {
        if !contains(graph, &[id], is_reply) {
            return Err("it has no Reply, so only the program itself can send it");
        }
        while graph.nodes[id].form == Form::Newtype {
            id = graph.nodes[id].children.start;
        }
        let node = &graph.nodes[id];
        let mut others = match node.form {
            Form::Struct(_) | Form::Tuple(_) => Vec::from_iter(node.children.clone()),
            _ => vec![id],
        };
        let reply_id = take_field(graph, &mut others, is_reply);
        let reply_id = reply_id.ok_or("its Reply is inside another value; make it a field of the message")?;
        let subject_id = take_field(graph, &mut others, is_subject);
        if contains(graph, &others, is_reply) {
            return Err("it has more than one Reply");
        }
        if contains(graph, &others, |node| node.form == Form::Primitive("Pid")) {
            return Err("it holds a Pid");
        }
        if contains(graph, &others, is_subject) {
            return Err("it has a second Subject, or one inside another value; make it one field of the message");
        }
        let name = variant.unwrap_or_default();
        let position = |field: usize| field - node.children.start;
        let (shape, request) = match node.form {
            Form::Struct(names) => {
                let name_of = |field: usize| names[position(field)];
                let fields = others.iter().map(|field| (name_of(*field), *field));
                let shape = Shape::Struct { reply: name_of(reply_id), subject: subject_id.map(name_of) };
                (shape, Some(schemas.object(fields.collect())))
            }
            Form::Tuple(_) => {
                let request = match others[..] {
                    [only] => schemas.of_whole(only, &format!("{name}Request")),
                    _ => schemas.tuple(others.clone()),
                };
                let shape =
                    Shape::Tuple { reply: position(reply_id), subject: subject_id.map(position), others: others.len() };
                (shape, Some(request))
            }
            _ => (Shape::OnlyReply, None),
        };
        let request = request.filter(|_| !others.is_empty());
        let response = schemas.of_whole(graph.nodes[reply_id].children.start, &format!("{name}Reply"));
        Ok(Method { variant, shape, request, response })
    }

    /// The whole message for a request's body, with `{}` in the place of the reply and `null` in that of the subject. `Null`
    /// stands for no body.
    ///
    /// # Errors
    /// The body has another form than the message.
    pub fn message(&self, body: Value) -> Result<Value, BodyError> {
        let is_empty = body.is_null() || body == json!({});
        let content = match self.shape {
            Shape::OnlyReply if is_empty => json!({}),
            Shape::OnlyReply => return Err(BodyError::NoFields),
            Shape::Struct { reply, subject } => {
                let mut fields = match body {
                    Value::Null => Map::new(),
                    Value::Object(fields) => fields,
                    _ => return Err(BodyError::NotObject),
                };
                if fields.insert(reply.to_owned(), json!({})).is_some() {
                    return Err(BodyError::HasReply(reply));
                }
                if let Some(subject) = subject
                    && fields.insert(subject.to_owned(), Value::Null).is_some()
                {
                    return Err(BodyError::HasSubject(subject));
                }
                fields.into()
            }
            Shape::Tuple { reply, subject, others } => {
                let mut elements = match body {
                    body if others == 1 => vec![body],
                    Value::Array(elements) if elements.len() == others => elements,
                    _ if others == 0 && is_empty => Vec::new(),
                    _ if others == 0 => return Err(BodyError::NoFields),
                    _ => return Err(BodyError::NotArray(others)),
                };
                // In ascending order, since an insertion moves the later elements.
                let mut placeholders = BTreeMap::from([(reply, json!({}))]);
                placeholders.extend(subject.map(|position| (position, Value::Null)));
                for (position, placeholder) in placeholders {
                    elements.insert(position, placeholder);
                }
                elements.into()
            }
        };
        Ok(match self.variant {
            Some(variant) => Map::from_iter([(variant.to_owned(), content)]).into(),
            None => content,
        })
    }

    /// How many levels of a [message](Method::message) lie around the body.
    pub fn depth(&self) -> usize {
        usize::from(self.variant.is_some()) + usize::from(matches!(self.shape, Shape::Tuple { others: 1, .. }))
    }
}
