//! Search, sorting and paging of JSON rows.

use std::{cmp::Ordering, collections::BTreeMap};

use serde_json::{Value, json};

use crate::management::http::{Request, Response};

const DEFAULT_LIMIT: usize = 50;
const LIMIT_MAX: usize = 500;

/// The part of a list that a request asks for, with the query parameters of the same names.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listing {
    /// Lower-case text that one of a row's strings must contain.
    pub search: String,
    /// The value that a row's member `state` must have.
    pub state: Option<String>,
    /// The member to sort by, with dots for nested members. Without it, rows keep their order.
    pub sort: Option<String>,
    /// Set by `order=desc`.
    pub descending: bool,
    /// Rows to skip.
    pub offset: usize,
    /// Rows to return: 50 by default, and at most 500.
    pub limit: usize,
}

impl Listing {
    /// Reads the query parameters.
    ///
    /// # Errors
    /// A 400 response that names the invalid parameter.
    pub fn parse(request: &Request) -> Result<Listing, Response> {
        let text = |name: &str| request.query.get(name).filter(|text| !text.is_empty()).cloned();
        let number =
            |name: &str, default: usize, most: usize| match text(name) {
                None => Ok(default),
                Some(text) => text.parse().ok().filter(|number| *number <= most).ok_or_else(|| {
                    Response::error(400, &format!("{name}={text} is invalid; use an integer from 0 to {most}"))
                }),
            };
        Ok(Listing {
            search: text("search").unwrap_or_default().trim().to_lowercase(),
            state: text("state"),
            sort: text("sort"),
            descending: match text("order").as_deref() {
                None | Some("asc") => false,
                Some("desc") => true,
                Some(other) => return Err(Response::error(400, &format!("order={other} is unknown; use asc or desc"))),
            },
            offset: number("offset", 0, u32::MAX as usize)?,
            limit: number("limit", DEFAULT_LIMIT, LIMIT_MAX)?,
        })
    }

    /// Whether `text` contains the search text, ignoring case.
    pub fn matches(&self, text: &str) -> bool {
        self.search.is_empty() || text.to_lowercase().contains(&self.search)
    }

    /// Returns the requested `rows`, the `total` before paging, and the number of search results in each of the `states`.
    pub fn page(&self, rows: impl IntoIterator<Item = Value>) -> Value {
        let mut rows: Vec<Value> = rows.into_iter().filter(|row| self.search.is_empty() || self.finds(row)).collect();
        let mut states = BTreeMap::<String, usize>::new();
        for state in rows.iter().filter_map(|row| row["state"].as_str()) {
            *states.entry(state.to_owned()).or_default() += 1;
        }
        rows.retain(|row| self.state.as_deref().is_none_or(|state| row["state"] == state));
        if let Some(sort) = &self.sort {
            rows.sort_by(|a, b| {
                let (a, b) = if self.descending { (b, a) } else { (a, b) };
                compare(member(a, sort), member(b, sort))
            });
        }
        let total = rows.len();
        let rows: Value = rows.into_iter().skip(self.offset).take(self.limit).collect();
        json!({ "rows": rows, "total": total, "states": states })
    }

    fn finds(&self, value: &Value) -> bool {
        match value {
            Value::String(text) => self.matches(text),
            Value::Array(items) => items.iter().any(|item| self.finds(item)),
            Value::Object(members) => members.values().any(|member| self.finds(member)),
            _ => false,
        }
    }
}

fn member<'a>(row: &'a Value, path: &str) -> &'a Value {
    path.split('.').fold(row, |value, name| &value[name])
}

/// Other values sort before strings, and strings before numbers.
fn compare(a: &Value, b: &Value) -> Ordering {
    match (a.as_f64(), b.as_f64()) {
        (Some(a), Some(b)) => a.total_cmp(&b),
        _ => (a.is_number(), a.as_str()).cmp(&(b.is_number(), b.as_str())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_sorts_and_pages() {
        let row = |name, state, cpus| json!({ "name": name, "state": state, "used": { "cpus": cpus } });
        let rows = [row("Web-1", "up", 2), row("web-2", "down", 3), row("db", "up", 1), row("web-3", "up", 10)];
        let request = Request::get("/?search=WEB&state=up&sort=used.cpus&order=desc&offset=1");
        assert_eq!(
            Listing::parse(&request).unwrap().page(rows.clone()),
            json!({ "rows": [rows[0]], "total": 2, "states": { "down": 1, "up": 2 } })
        );
    }

    #[test]
    fn refuses_invalid_parameters() {
        for query in ["limit=501", "offset=-1", "order=up"] {
            assert_eq!(Listing::parse(&Request::get(&format!("/?{query}"))).unwrap_err().status, 400, "{query}");
        }
    }
}
