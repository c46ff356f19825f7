//! Values as people write and save them: `file://`, booleans, encodings and line endings.

use std::{
    any::TypeId,
    ffi::{OsStr, OsString},
    fs::File,
    io::Read,
    path::{self, Path, PathBuf},
};

use clap::{
    Arg, Command,
    builder::{BoolishValueParser, TypedValueParser},
};

use super::Target;

/// Largest configuration file.
const FILE_MAX: u64 = 1 << 20;

/// The final value of a flag. Daemons `tidy` inline values too, because scripts fill them in from files.
pub(super) fn resolve(target: Target<'_>, negated: bool, raw: Option<&OsStr>, tidy: bool) -> Result<OsString, String> {
    let Some(raw) = raw.filter(|raw| !(negated && raw.is_empty())) else {
        return match target {
            Target::Flag(_) if !target.is_boolean() => Err("this flag needs a value".to_owned()),
            _ => Ok((!negated).to_string().into()),
        };
    };
    let Some(text) = raw.to_str() else { return Ok(raw.to_owned()) };
    let text = if tidy { normalize(text) } else { text.to_owned() };
    let value = match (target, text.strip_prefix("file://")) {
        (Target::Flag(flag), _) => of_flag(flag, text)?,
        (Target::Unsupported(_, group), Some(path)) if group.depends_on_value() => read_value(Path::new(path))?.into(),
        (Target::Unsupported(..), _) => text.into(),
    };
    if !negated && !target.is_boolean() {
        return Ok(value);
    }
    let on = boolean(&value).ok_or_else(|| format!("{value:?} is not a boolean; use true, false, 1 or 0"))?;
    Ok((on != negated).to_string().into())
}

fn of_flag(flag: &Arg, text: String) -> Result<OsString, String> {
    let kind = flag.get_value_names().and_then(<[_]>::first).map_or("", |name| name.as_str());
    let is_directory = flag.get_value_parser().type_id() == TypeId::of::<PathBuf>() && kind != "FILE";
    let text = match text.strip_prefix("file://") {
        Some(_) if kind == "URI" => text,
        Some(path) if kind == "FILE" || (is_directory && Path::new(path).is_dir()) => path.to_owned(),
        Some(path) => read_value(Path::new(path))?,
        None if kind == "JSON" && text.starts_with('/') => read_value(Path::new(&text))?,
        None => text,
    };
    if is_directory && text.contains(char::is_control) {
        return Err(format!("the path {text:?} contains a control character"));
    }
    if is_directory && !text.is_empty() && !text.starts_with('/') {
        return path::absolute(&text).map(Into::into).map_err(|error| format!("cannot resolve {text}: {error}"));
    }
    if flag.get_value_delimiter() == Some(',') || kind.starts_with("HOST:PORT") {
        let items: Vec<_> = text.split([',', '\n']).map(str::trim).filter(|item| !item.is_empty()).collect();
        return Ok(items.join(",").into());
    }
    Ok(text.into())
}

pub(super) fn boolean(value: &OsStr) -> Option<bool> {
    BoolishValueParser::new().parse_ref(&Command::new("mesos"), None, value).ok()
}

/// Reads a file that holds one value, without `#` comment lines and enclosing quotes.
pub fn read_value(path: &Path) -> Result<String, String> {
    let text = read_text(path)?;
    let lines: Vec<_> = text.lines().map(str::trim).filter(|line| !line.starts_with('#')).collect();
    let text = lines.join("\n");
    let text = text.trim();
    let unquoted = |quote: char| text.strip_prefix(quote)?.strip_suffix(quote).filter(|inner| !inner.contains(quote));
    Ok(unquoted('"').or_else(|| unquoted('\'')).unwrap_or(text).to_owned())
}

pub fn read_text(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let text = match File::open(path).and_then(|file| file.take(FILE_MAX + 1).read_to_end(&mut bytes)) {
        Ok(length) if length as u64 > FILE_MAX => Err("it is larger than 1 MiB".to_owned()),
        Ok(_) => decode(&bytes),
        Err(error) => Err(error.to_string()),
    };
    text.map_err(|why| format!("cannot read {}: {why}", path.display()))
}

/// Decodes UTF-8, or UTF-16 with a byte-order mark, and normalizes the result.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    decode_verbatim(bytes).map(|text| normalize(&text))
}

/// Like [`decode`], but keeps the byte-order mark, the line endings and surrounding white space.
pub fn decode_verbatim(bytes: &[u8]) -> Result<String, String> {
    let utf16 = |unit: fn([u8; 2]) -> u16| match bytes.as_chunks() {
        (pairs, []) => char::decode_utf16(pairs.iter().copied().map(unit)).map(Result::ok).collect(),
        _ => None,
    };
    let text = match bytes {
        [0xff, 0xfe, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] => utf16(u16::from_be_bytes),
        _ => String::from_utf8(bytes.to_vec()).ok(),
    };
    text.filter(|text| !text.contains('\0')).ok_or_else(|| "it is not UTF-8 text; save it as UTF-8".to_owned())
}

fn normalize(text: &str) -> String {
    text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n").trim().to_owned()
}

/// Hides values that hold secrets.
pub(super) fn redact(name: &str, value: String) -> String {
    let is_secret = match name {
        "docker_config" | "executor_environment_variables" | "join_token" | "mesos_authentication_secret" => true,
        "http_notification_credentials" | "http_notification_url" | "mail_password" | "mattermost_url" | "slack_url" => true,
        "kafka_password" | "payload_key" | "other_payload_keys" => true,
        "credential" | "http_credentials" => value.starts_with('{') || value.contains(':'),
        _ => value.contains("://") && value.contains('@'),
    };
    if is_secret { "(hidden)".to_owned() } else { value }
}
