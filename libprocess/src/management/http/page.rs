//! Renders the JSON of `/inspect/` as HTML.

use libprocess_wire::address::escape;
use serde_json::{Map, Value};

use super::Response;
use crate::runtime::collections::Collect;

/// Larger responses stay JSON: the page would be unreadable, and rendering it would delay other requests.
const ANSWER_MAX: usize = 4 << 20;

/// The navigation links on each page.
const VIEWS: [&str; 6] = ["tree", "top", "connections", "exits", "deadletters", "cluster"];

const STYLE: &str = "<style>body { font-family: sans-serif } table { border-collapse: collapse } \
                     th, td { border: 1px solid #ccc; padding: 2px 8px; text-align: left; vertical-align: top }</style>";

/// Whether an `Accept` header prefers HTML to JSON. Browsers list HTML first; command-line clients accept anything.
pub(super) fn is_wanted(accepted: &str) -> bool {
    let place = |kind: &str| accepted.find(kind).unwrap_or(usize::MAX);
    place("text/html") < place("application/json")
}

/// Escapes text for HTML.
pub(super) fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

/// Builds a page from a plain-text title and an HTML body.
pub(super) fn page(title: &str, body: &str) -> Response {
    let title = escaped(title);
    let html = format!(
        "<!DOCTYPE html>\n<html><head><meta charset=\"utf-8\"><title>{title}</title>{STYLE}</head>\n\
         <body><h1>{title}</h1>\n{body}</body></html>\n"
    );
    Response::bytes("text/html; charset=utf-8", html.into_bytes())
}

/// Renders a JSON response under `/inspect/` as HTML if the client prefers that.
pub(super) fn shown(path: &str, accepted: &str, response: Response) -> Response {
    let is_json = response.status == 200 && response.content_type == "application/json" && response.stream.is_none();
    if !path.starts_with("/inspect/") || !is_wanted(accepted) || !is_json || response.body.len() > ANSWER_MAX {
        return response;
    }
    let Ok(value) = serde_json::from_slice::<Value>(&response.body) else { return response };
    let links = VIEWS.map(|view| format!("<a href=\"/inspect/{view}\">{view}</a>\n"));
    let mut html = format!("<p>{}</p>\n", links.concat());
    write(&mut html, &value);
    page(path, &html)
}

fn write(html: &mut String, value: &Value) {
    match value {
        _ if is_nothing(value) => html.push('-'),
        Value::String(text) => html.push_str(&escaped(text)),
        Value::Array(rows) if is_table(value) => write_table(html, rows),
        Value::Array(items) => {
            html.push_str("<ul>\n");
            for item in items {
                html.push_str("<li>");
                write(html, item);
                html.push_str("</li>\n");
            }
            html.push_str("</ul>\n");
        }
        Value::Object(fields) => {
            html.push_str("<ul>\n");
            for name in fields.keys() {
                html.push_str(&format!("<li>{}: ", escaped(name)));
                write_field(html, fields, name);
                html.push_str("</li>\n");
            }
            html.push_str("</ul>\n");
        }
        plain => html.push_str(&plain.to_string()),
    }
}

fn is_nothing(value: &Value) -> bool {
    value.is_null() || value.as_array().is_some_and(Vec::is_empty)
}

/// Whether the value is a non-empty array of objects.
fn is_table(value: &Value) -> bool {
    value.as_array().is_some_and(|rows| !rows.is_empty() && rows.iter().all(Value::is_object))
}

/// Renders a field. The id of a live actor (one with a `pid`) links to its mailbox.
fn write_field(html: &mut String, fields: &Map<String, Value>, name: &str) {
    match fields.get(name) {
        Some(Value::String(id)) if name == "id" && fields.contains_key("pid") => {
            html.push_str(&format!("<a href=\"/inspect/mailbox/{}\">{}</a>", escape(id), escaped(id)));
        }
        value => write(html, value.unwrap_or(&Value::Null)),
    }
}

/// Renders objects as rows, with a column per field. A nested table, such as an actor's children, goes below its row.
fn write_table(html: &mut String, rows: &[Value]) {
    let rows: Vec<&Map<String, Value>> = rows.iter().filter_map(Value::as_object).collect();
    let fields = rows.iter().flat_map(|row| row.iter());
    let names = fields.filter(|(_, value)| !is_nothing(value) && !is_table(value)).map(|(name, _)| name.as_str());
    let mut columns: Vec<&str> = names.collect_set().into_iter().collect();
    // Put the id column first.
    columns.sort_by_key(|name| *name != "id");
    let head: String = columns.iter().map(|name| format!("<th>{}</th>", escaped(name))).collect();
    html.push_str(&format!("<table>\n<tr>{head}</tr>\n"));
    for row in &rows {
        html.push_str("<tr>");
        for name in &columns {
            html.push_str("<td>");
            write_field(html, row, name);
            html.push_str("</td>");
        }
        html.push_str("</tr>\n");
        for (name, below) in row.iter().filter(|(_, value)| is_table(value)) {
            html.push_str(&format!("<tr><td colspan=\"{}\">{}:\n", columns.len().max(1), escaped(name)));
            write(html, below);
            html.push_str("</td></tr>\n");
        }
    }
    html.push_str("</table>\n");
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn html(value: &Value) -> String {
        let mut html = String::new();
        write(&mut html, value);
        html
    }

    #[test]
    fn a_list_of_objects_is_a_table_whose_rows_have_their_own_tables_below_them() {
        let actors = json!([
            { "children": [{ "id": "b", "queue": 1 }], "id": "a b", "last_error": null, "pid": "a", "queue": 2 },
            { "children": [], "id": "c", "queue": 0 },
        ]);
        let expected = "\
<table>
<tr><th>id</th><th>pid</th><th>queue</th></tr>
<tr><td><a href=\"/inspect/mailbox/a%20b\">a b</a></td><td>a</td><td>2</td></tr>
<tr><td colspan=\"3\">children:
<table>
<tr><th>id</th><th>queue</th></tr>
<tr><td>b</td><td>1</td></tr>
</table>
</td></tr>
<tr><td>c</td><td>-</td><td>0</td></tr>
</table>
";
        assert_eq!(html(&actors), expected);
    }

    #[test]
    fn whatever_an_answer_holds_is_text_on_its_page() {
        let evil = "<script>\"&";
        let shown = html(&json!({ evil: [evil, 1, true], "rows": [{ evil: evil }], "id": evil, "pid": evil }));
        assert!(!shown.contains("<script") && !shown.contains(evil), "{shown}");
        assert!(shown.contains("<li>&lt;script&gt;&quot;&amp;</li>") && shown.contains("<th>&lt;script&gt;"), "{shown}");
        assert!(shown.contains("<a href=\"/inspect/mailbox/%3Cscript%3E%22%26\">&lt;script&gt;"), "{shown}");
    }

    #[test]
    fn only_json_below_inspect_becomes_a_page_and_only_for_who_names_html_first() {
        let is_page = |path: &str, accepted: &str, response: Response| {
            shown(path, accepted, response).content_type.starts_with("text/html")
        };
        let json = || Response::json(&json!({ "actors": [] }));
        assert!(is_page("/inspect/top", "text/html,application/xhtml+xml,*/*;q=0.8", json()));
        for accepted in ["", "*/*", "application/json, text/html"] {
            assert!(!is_page("/inspect/top", accepted, json()), "{accepted}");
        }
        assert!(!is_page("/master/tasks", "text/html", json()));
        assert!(!is_page("/inspect/top", "text/html", Response::error(404, "nobody")));
        assert!(!is_page("/inspect/top", "text/html", Response::json(&"x".repeat(ANSWER_MAX))));
    }
}
