//! Configurations that arrive as an HTML form, as `python-sjsclient` sends a `dict`.

use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use doyen_support::allowance;
use serde_json::Value;
use std::collections::BTreeMap;

/// The memory for a field, or for a part of its key.
const PART_BYTES: usize = 200;

/// The body as HOCON, if it is a form that HOCON could not read.
///
/// curl labels every body as a form, so the label alone says nothing. An unquoted `&` or `+` is
/// never valid HOCON, except in `+=`.
pub(crate) fn as_hocon(headers: &HeaderMap, text: &str) -> Option<String> {
    let content_type = headers.get(CONTENT_TYPE)?.to_str().ok()?;
    let is_encoded = |byte: u8| byte.is_ascii_alphanumeric() || b"_.~*-%+=&".contains(&byte);
    let is_form = content_type.starts_with("application/x-www-form-urlencoded")
        && text.bytes().all(is_encoded)
        && text.contains(['&', '+'])
        && !text.contains("+=")
        && text.split('&').all(|pair| pair.matches('=').count() == 1);
    if !is_form {
        return None;
    }
    let separators = text.bytes().filter(|byte| b"&.%".contains(byte)).count();
    allowance::spend(separators * PART_BYTES).ok()?;
    let mut fields: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for pair in text.split('&') {
        let (key, value) = pair.split_once('=')?;
        let path: Vec<String> = decoded(key)?.split('.').map(quoted).collect();
        let values = fields.entry(path.join(".")).or_default();
        values.push(scalar(&decoded(value)?));
    }
    let lines = fields.iter().map(|(key, values)| match values.as_slice() {
        [value] => format!("{key} = {value}\n"),
        _ => format!("{key} = [{}]\n", values.join(", ")),
    });
    Some(lines.collect())
}

fn decoded(text: &str) -> Option<String> {
    let spaced = text.replace('+', " ");
    let decoded = percent_encoding::percent_decode_str(&spaced).decode_utf8();
    decoded.ok().map(String::from)
}

/// Numbers stay numbers, as they do in a form of one key, which is valid HOCON.
fn scalar(text: &str) -> String {
    let is_number = text.parse::<serde_json::Number>().is_ok();
    if is_number || matches!(text, "true" | "false") {
        text.to_owned()
    } else {
        quoted(text)
    }
}

fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}
