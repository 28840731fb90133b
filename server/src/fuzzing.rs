//! Entry points for the fuzz targets of private parsers. Not a stable API.

pub use crate::admin::backup::fuzzing::backup;
pub use crate::admin::import::fuzzing::{import_java, import_rest, import_zookeeper};
pub use doyen_auth::fuzzing::{shiro_ini, token_file};

use axum::http::Uri;
use bytes::BytesMut;
use doyen_api::http::request::{Params, check_escapes, segments};
use doyen_config::{body_to_json, parse_untrusted};
use doyen_metadata::embedded::frame;
use doyen_metadata::embedded::frame::{Answer, Request};
use doyen_support::encoding::Encoding;
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};

/// A request for logins or TLS is met, refused or warned of, whatever stands around it.
pub fn access_settings(bytes: &[u8]) {
    doyen_config::access_settings(bytes);
}

/// A job gets valid JSON that means the same as the body.
pub fn hocon(bytes: &[u8]) {
    let text = Encoding::Utf8.decode(bytes);
    let json = body_to_json(&text);
    let tree = parse_untrusted(&text);
    let Ok(json) = json else {
        return assert_eq!(json.err(), tree.err());
    };
    assert!(serde_json::from_str::<IgnoredAny>(&json).is_ok(), "{json}");
    // Substitutions may have made the JSON longer than a tree may be.
    if json.len() < 64 * 1024 {
        assert_eq!(parse_untrusted(&json), tree);
    }
}

/// A path and query that are accepted lose no byte in decoding.
pub fn query(bytes: &[u8]) {
    let Some(uri) = Uri::try_from(bytes)
        .ok()
        .filter(|uri| check_escapes(uri).is_ok())
    else {
        return;
    };
    let params = Params::parse(uri.query().unwrap_or_default());
    let mut decoded = segments(uri.path()).concat();
    for (name, value) in params.iter().take(16) {
        decoded.extend([name, value]);
        assert_eq!(params.integer(name).is_ok(), params.seconds(name).is_ok());
        assert!(!matches!(params.boolean(name), Ok(None)));
    }
    let written: Vec<u8> = percent_encoding::percent_decode(bytes).collect();
    let has_replacement = written.windows(3).any(|it| it == "\u{fffd}".as_bytes());
    assert!(has_replacement || !decoded.contains('\u{fffd}'));
}

/// The embedded store's frames are the same however the bytes are split, and after a round trip.
pub fn store_frames(bytes: &[u8]) {
    fn frames<T: Serialize + DeserializeOwned>(bytes: &[u8], piece: usize) -> Vec<u8> {
        const BYTES_MAX: usize = 64 * 1024;
        let mut received = BytesMut::new();
        let mut written = Vec::new();
        for piece in bytes.chunks(piece) {
            received.extend_from_slice(piece);
            while let Some(next) = frame::take::<T>(&mut received, BYTES_MAX).transpose() {
                let Some(again) = next.ok().and_then(|it| frame::encode(&it, BYTES_MAX).ok())
                else {
                    return written;
                };
                written.extend(again);
            }
        }
        written
    }
    for frames in [frames::<Request>, frames::<Answer>] {
        let whole = frames(bytes, usize::MAX);
        assert_eq!(frames(bytes, 3), whole);
        assert_eq!(frames(&whole, usize::MAX), whole);
    }
}
