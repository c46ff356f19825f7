//! Renders templates so that values stay text, and within bounds of time and memory.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    mem::take,
    sync::{Arc, Mutex},
};

use minijinja::{
    AutoEscape, Environment, Error, ErrorKind, UndefinedBehavior, Value, filters,
    machinery::{Token, tokenize},
    syntax::SyntaxConfig,
    tests,
    value::ValueKind,
};
use sha2::{Digest, Sha256};

const MAX_OUTPUT_BYTES: usize = 64 << 10;
const TOO_LARGE: &str = "the result is larger than 64 KiB";
const MAX_STEPS: u64 = 100_000;
const MAX_LOOP_DEPTH: usize = 3;
const MAX_TAG_TOKENS: usize = 100;

/// What a template produces, and so how values are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Shell,
    Json,
    Xml,
    /// A value must not have a line break.
    Line,
    /// The value of a variable.
    Plain,
}

impl Format {
    pub(crate) fn of_file(path: &str) -> Format {
        match path.rsplit_once('.').map_or("", |(_, extension)| extension) {
            "sh" => Format::Shell,
            "json" | "yaml" | "yml" => Format::Json,
            "xml" => Format::Xml,
            _ => Format::Line,
        }
    }
}

pub(crate) fn is_template(text: &str) -> bool {
    ["{{", "{%", "{#"].iter().any(|start| text.contains(start))
}

type Variables = BTreeMap<String, String>;

/// Renders templates in one context.
pub(crate) struct Renderer<'a> {
    context: &'a Value,
    /// The values that scripts refer to. They must be in the scripts' environment.
    pub(crate) variables: Variables,
}

impl<'a> Renderer<'a> {
    pub(crate) fn new(context: &'a Value) -> Renderer<'a> {
        Renderer { context, variables: Variables::new() }
    }

    /// An error starts with `member`.
    pub(crate) fn render(&mut self, member: &str, source: &str, format: Format) -> Result<String, String> {
        let rendered = if is_template(source) { self.run(source, format) } else { Ok(source.to_owned()) };
        match rendered {
            Ok(text) if text.len() > MAX_OUTPUT_BYTES => Err(format!("{member}: {TOO_LARGE}")),
            Ok(text) if text.contains('\0') => Err(format!("{member}: the text has a NUL character")),
            Ok(text) => Ok(text),
            Err(why) => Err(format!("{member}: {why}")),
        }
    }

    fn run(&mut self, source: &str, format: Format) -> Result<String, String> {
        check_bounds(source)?;
        let variables = Arc::new(Mutex::new(Variables::new()));
        let collected = variables.clone();
        let mut environment = environment();
        environment.set_formatter(move |output, _, value| {
            let mut variables = collected.lock().expect("a formatter does not panic");
            let text = write_value(value, format, &mut variables).map_err(invalid)?;
            Ok(output.write_str(&text)?)
        });
        let mut output = Limited::default();
        let template = environment.template_from_str(source).map_err(|error| describe(&error, source))?;
        template.render_captured_to(self.context.clone(), &mut output).map_err(|error| describe(&error, source))?;
        self.variables.extend(take(&mut *variables.lock().expect("a formatter does not panic")));
        Ok(String::from_utf8_lossy(&output.0).into_owned())
    }
}

fn describe(error: &Error, source: &str) -> String {
    let cause = match (error.kind(), error.detail()) {
        (ErrorKind::WriteFailure, _) => return TOO_LARGE.to_owned(),
        (ErrorKind::OutOfFuel, _) => return "the template needs more than 100,000 steps".to_owned(),
        (ErrorKind::InvalidOperation, Some(detail)) => format!("{detail:.200}"),
        (kind, Some(detail)) => format!("{kind}: {detail:.200}"),
        (kind, None) => kind.to_string(),
    };
    let number = error.line().unwrap_or(1);
    let line = source.lines().nth(number.saturating_sub(1)).unwrap_or_default();
    format!("{cause}, in line {number}: {:.120}", line.trim())
}

fn invalid(why: &str) -> Error {
    Error::new(ErrorKind::InvalidOperation, why.to_owned())
}

fn syntax() -> SyntaxConfig {
    let mut builder = SyntaxConfig::builder();
    builder
        .trim_blocks(true)
        .lstrip_blocks(true)
        .keep_trailing_newline(true)
        .build()
        .expect("the delimiters are the usual ones")
}

/// It has no loader and no functions, and only filters whose results are no larger than their inputs.
fn environment<'a>() -> Environment<'a> {
    let mut environment = Environment::empty();
    environment.set_syntax(syntax());
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    environment.set_auto_escape_callback(|_| AutoEscape::None);
    environment.set_fuel(Some(MAX_STEPS));
    macro_rules! add_filters {
        ($($name:ident)*) => { $(environment.add_filter(stringify!($name), filters::$name);)* };
    }
    add_filters!(default first last length items list map select reject selectattr rejectattr sort min max int lower upper trim split);
    environment.add_filter("join", join);
    macro_rules! add_tests {
        ($($name:literal $test:ident)*) => { $(environment.add_test($name, tests::$test);)* };
    }
    add_tests!("defined" is_defined "undefined" is_undefined "none" is_none "in" is_in);
    add_tests!("eq" is_eq "equalto" is_eq "ne" is_ne "lt" is_lt "le" is_le "gt" is_gt "ge" is_ge);
    environment
}

fn join(list: &Value, separator: Option<&str>) -> Result<String, Error> {
    let mut joined = String::new();
    for (index, item) in list.try_iter()?.enumerate() {
        if index > 0 {
            joined += separator.unwrap_or_default();
        }
        joined += &plain(&item).map_err(invalid)?;
        if joined.len() > MAX_OUTPUT_BYTES {
            return Err(invalid(TOO_LARGE));
        }
    }
    Ok(joined)
}

fn plain(value: &Value) -> Result<String, &'static str> {
    match value.kind() {
        ValueKind::Bool => Ok(value.is_true().to_string()),
        ValueKind::String | ValueKind::Number => Ok(value.to_string()),
        ValueKind::Undefined | ValueKind::None => Err("undefined value"),
        _ => Err("cannot write a list or a map; use join or a loop"),
    }
}

fn write_value(value: &Value, format: Format, variables: &mut Variables) -> Result<String, &'static str> {
    // Strict mode has refused any other undefined value, so this is an `if` expression without `else`.
    if value.is_undefined() {
        return Ok(String::new());
    }
    if format == Format::Json {
        let mut json = Limited::default();
        serde_json::to_writer(&mut json, value).map_err(|_| TOO_LARGE)?;
        // YAML 1.1 takes these for line breaks.
        let json = String::from_utf8_lossy(&json.0).replace('\u{85}', "\\u0085");
        return Ok(json.replace('\u{2028}', "\\u2028").replace('\u{2029}', "\\u2029"));
    }
    let text = plain(value)?;
    if text.len() > MAX_OUTPUT_BYTES {
        return Err(TOO_LARGE);
    }
    match format {
        _ if text.contains('\0') => Err("a value has a NUL character"),
        Format::Line if text.contains(['\n', '\r']) => Err("a value has a line break"),
        Format::Xml => {
            let escaped = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
            Ok(escaped.replace('"', "&quot;").replace('\'', "&apos;"))
        }
        // The shell never parses the value, whichever quotes are around it.
        Format::Shell if text.is_empty() || !text.chars().all(|c| c.is_ascii_alphanumeric() || "_@%+=:,./-".contains(c)) => {
            let name = format!("SERVICE_VALUE_{:.16}", hex::encode_upper(Sha256::digest(&text)));
            let reference = format!("\"${{{name}}}\"");
            variables.insert(name, text);
            if variables.values().map(String::len).sum::<usize>() > MAX_OUTPUT_BYTES {
                Err(TOO_LARGE)
            } else {
                Ok(reference)
            }
        }
        _ => Ok(text),
    }
}

/// The limit on steps does not bound the size of values. So nothing may repeat a value, or bind a name to a grown one.
fn check_bounds(source: &str) -> Result<(), String> {
    let (mut depth, mut length) = (0, 0);
    let (mut follows_block_start, mut is_in_loop_header) = (false, false);
    let mut follows_operand = false;
    for (token, span) in tokenize(source, false, syntax()).map_while(Result::ok) {
        length += 1;
        let refuse = |why: &str| Err(format!("{why}, in line {}", span.start_line));
        match token {
            Token::BlockStart | Token::VariableStart => {
                length = 0;
                is_in_loop_header = false;
            }
            _ if length > MAX_TAG_TOKENS && !matches!(token, Token::TemplateData(_)) => {
                return refuse("the tag is too long");
            }
            Token::Ident("for") if follows_block_start && depth == MAX_LOOP_DEPTH => {
                return refuse("loops nest at most 3 deep");
            }
            Token::Ident("for") if follows_block_start => {
                depth += 1;
                is_in_loop_header = true;
            }
            Token::Ident("endfor") if follows_block_start => depth = depth.saturating_sub(1),
            Token::Ident("if" | "elif" | "else" | "endif") => {}
            _ if follows_block_start => return refuse("the only statements are if, for and raw"),
            Token::Mul | Token::Pow => return refuse("* and ** are not allowed; divide with / or //"),
            // After an operand, it is an index.
            Token::BracketOpen if follows_operand => {}
            Token::Tilde | Token::Plus | Token::BracketOpen | Token::BraceOpen | Token::Ident("recursive")
                if is_in_loop_header =>
            {
                return refuse("a loop's header may not have ~, +, a list, a map or recursive");
            }
            Token::ParenOpen if is_in_loop_header && !follows_operand => {
                return refuse("a loop's header may not have a tuple");
            }
            _ => {}
        }
        follows_block_start = matches!(token, Token::BlockStart);
        follows_operand = match token {
            Token::Ident(word) => !matches!(word, "in" | "if" | "else" | "and" | "or" | "not"),
            _ => matches!(token, Token::BracketClose | Token::ParenClose),
        };
    }
    Ok(())
}

/// The names that a template mentions, and each of them with the member that follows it, as in `options.size`.
///
/// A name without a member after it is listed as `NAME.*`.
pub(crate) fn mentions(source: &str) -> BTreeSet<String> {
    let tokens: Vec<Token<'_>> = tokenize(source, false, syntax()).map_while(Result::ok).map(|(token, _)| token).collect();
    let mut found = BTreeSet::new();
    for (index, token) in tokens.iter().enumerate() {
        let Token::Ident(name) = token else { continue };
        let member = match &tokens[index + 1..] {
            [Token::Dot, Token::Ident(member), ..] => member,
            _ => "*",
        };
        found.extend([(*name).to_owned(), format!("{name}.{member}")]);
    }
    found
}

#[derive(Default)]
struct Limited(Vec<u8>);

impl io::Write for Limited {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > MAX_OUTPUT_BYTES {
            return Err(io::Error::other(TOO_LARGE));
        }
        self.0.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
