//! The messages of a type that can be called with JSON: those that hold one `Reply`, and no PID.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use super::{
    explorer::{TraceError, explore_whole},
    graph::{Form, Graph, ROOT},
    samples::Samples,
    schema::Schemas,
    tracer::Tracer,
};
use crate::Wire;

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
    reply: ReplyPlace,
    /// The schema of the message without its reply. `None` if nothing is left.
    pub request: Option<Value>,
    /// The schema of the reply's value.
    pub response: Value,
}

#[derive(Clone, Copy)]
enum ReplyPlace {
    Alone,
    Field(&'static str),
    Element { position: usize, others: usize },
}

/// A request's body has another form than its message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "internal")]
pub enum BodyError {
    #[error("it has no fields; send no body")]
    NoFields,
    #[error("the field `{0}` is its Reply; leave it out")]
    HasReply(&'static str),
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

/// Whether one of `roots`, or anything in them, has this form.
fn contains(graph: &Graph, roots: &[usize], form: Form) -> bool {
    let mut seen = BTreeSet::new();
    let mut unvisited = roots.to_vec();
    while let Some(id) = unvisited.pop() {
        if graph.nodes[id].form == form {
            return true;
        }
        if seen.insert(id) {
            unvisited.extend(graph.nodes[id].children.clone());
        }
    }
    false
}

impl Method {
    fn of(
        graph: &Graph,
        mut id: usize,
        variant: Option<&'static str>,
        schemas: &mut Schemas,
    ) -> Result<Method, &'static str> {
        if !contains(graph, &[id], REPLY) {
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
        let position = others.iter().position(|field| graph.nodes[*field].form == REPLY);
        let position = position.ok_or("its Reply is inside another value; make it a field of the message")?;
        let reply_id = others.remove(position);
        if contains(graph, &others, REPLY) {
            return Err("it has more than one Reply");
        }
        if contains(graph, &others, Form::Primitive("Pid")) {
            return Err("it holds a Pid");
        }
        let name = variant.unwrap_or_default();
        let (reply, request) = match node.form {
            Form::Struct(names) => {
                let fields = others.iter().map(|field| (names[field - node.children.start], *field));
                (ReplyPlace::Field(names[position]), Some(schemas.object(fields.collect())))
            }
            Form::Tuple(_) => {
                let request = match others[..] {
                    [only] => schemas.of_whole(only, &format!("{name}Request")),
                    _ => schemas.tuple(others.clone()),
                };
                (ReplyPlace::Element { position, others: others.len() }, Some(request))
            }
            _ => (ReplyPlace::Alone, None),
        };
        let request = request.filter(|_| !others.is_empty());
        let response = schemas.of_whole(graph.nodes[reply_id].children.start, &format!("{name}Reply"));
        Ok(Method { variant, reply, request, response })
    }

    /// The whole message for a request's body, with `{}` in the place of the reply. `Null` stands for no body.
    ///
    /// # Errors
    /// The body has another form than the message.
    pub fn message(&self, body: Value) -> Result<Value, BodyError> {
        let reply = json!({});
        let content = match (self.reply, body) {
            (ReplyPlace::Alone, body) if body.is_null() || body == reply => reply,
            (ReplyPlace::Alone, _) => return Err(BodyError::NoFields),
            (ReplyPlace::Field(name), Value::Null) => json!({ name: reply }),
            (ReplyPlace::Field(name), Value::Object(mut fields)) => {
                if fields.insert(name.to_owned(), reply).is_some() {
                    return Err(BodyError::HasReply(name));
                }
                fields.into()
            }
            (ReplyPlace::Field(_), _) => return Err(BodyError::NotObject),
            (ReplyPlace::Element { position, others }, body) => {
                let mut elements = match body {
                    body if others == 1 => vec![body],
                    Value::Array(elements) if elements.len() == others => elements,
                    _ => return Err(BodyError::NotArray(others)),
                };
                elements.insert(position, reply);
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
        usize::from(self.variant.is_some()) + usize::from(matches!(self.reply, ReplyPlace::Element { others: 1, .. }))
    }
}
