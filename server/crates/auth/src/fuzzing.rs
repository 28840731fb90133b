//! Fuzz targets for the files that hold logins.

use super::settings::Grants;
use super::shiro::Shiro;
use super::tokens::Tokens;
use super::watched::Content;
use super::{Permissions, check_name};
use doyen_support::encoding::{text as decode, trimmed_lines};
use serde_json::Value;
use std::collections::BTreeMap;

/// Users come only from lines below `[users]`, and none of those lines is silently dropped.
/// Messages name a line. Comments and line endings change nothing, and no permission is a password.
pub fn shiro_ini(bytes: &[u8]) {
    let text = decode(bytes);
    let grants = Grants::default();
    let shiro = match Shiro::parse(&text, &grants) {
        Ok(shiro) => shiro,
        Err(error) => return assert_names_a_line(&error.to_string(), &text),
    };
    let warnings = shiro.warnings();
    for warning in warnings {
        assert_names_a_line(warning, &text);
    }
    let entries = entries_of_users(&text);
    for name in shiro.user_names() {
        assert!(check_name(name).is_ok() && !name.contains(['[', ']']));
        let plain = name.replace('\\', "");
        assert!(
            entries.iter().any(|entry| entry.starts_with(&plain)),
            "{name}"
        );
        for guess in ["", "*", "jobs", "jobs:read", "all-users"] {
            let verdict = shiro.log_in_locally(name, guess, &grants);
            assert!(!matches!(verdict, Some(Ok(_))), "{name}");
        }
    }
    assert!(shiro.user_names().count() == entries.len() || !warnings.is_empty());
    let commented = text.replace('\n', "\r\n# [users] \\\r; mallory = pw, *\r\n");
    // Invalid bytes have become zeros. Without a byte order mark, two of them can look like UTF-16.
    let commented = format!("\u{feff}{commented}");
    let again = Shiro::parse(&decode(commented.as_bytes()), &grants);
    assert!(again.is_ok_and(|again| again.user_names().eq(shiro.user_names())));
}

/// The joined lines below a header `[users]`, without backslashes.
fn entries_of_users(text: &str) -> Vec<String> {
    let mut entries: Vec<String> = Vec::new();
    let mut is_users = false;
    let mut is_continued = false;
    for line in content_lines(text, &['#', ';']) {
        if let Some(header) = line.strip_prefix('[') {
            is_users = header.split(']').next().map(str::trim) == Some("users");
        } else if is_users {
            let start = if is_continued { entries.pop() } else { None };
            entries.push(start.unwrap_or_default() + &line.replace('\\', ""));
            is_continued = line.chars().rev().take_while(|c| *c == '\\').count() % 2 == 1;
        }
    }
    entries
}

/// Every line that is not a comment is one token, with the user and the permissions that it states.
pub fn token_file(bytes: &[u8]) {
    let text = decode(bytes);
    let tokens = match Tokens::parse(&text) {
        Ok(tokens) => tokens,
        Err(error) => return assert_names_a_line(&error.to_string(), &text),
    };
    let mut tokens: BTreeMap<_, _> = tokens
        .all()
        .map(|token| (token.sha256.clone(), super::Identity::of_token(token)))
        .collect();
    for line in content_lines(&text, &['#']) {
        let entry: Value = serde_json::from_str(line).unwrap_or_default();
        let hash = entry["sha256"].as_str().unwrap_or_default().to_lowercase();
        let Some(identity) = tokens.remove(&hash) else {
            panic!("no token for {line}");
        };
        assert_eq!(entry["user"], identity.name.as_str());
        assert!(check_name(identity.name.as_str()).is_ok());
        let stated = super::oidc::texts(&entry["permissions"]).map(Permissions::named);
        assert_eq!(identity.permissions, stated.collect());
    }
    assert!(tokens.is_empty());
}

fn content_lines<'a>(text: &'a str, comment: &'a [char]) -> impl Iterator<Item = &'a str> {
    trimmed_lines(text).filter(move |line| !line.is_empty() && !line.starts_with(comment))
}

fn assert_names_a_line(message: &str, text: &str) {
    let number = message
        .split_once(": ")
        .and_then(|(number, _)| number.parse().ok());
    let lines = 1..=text.lines().count().max(1);
    assert!(
        number.is_some_and(|number| lines.contains(&number)),
        "{message}"
    );
}
