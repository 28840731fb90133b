//! `doyen upload` and `doyen binaries`.

use super::args::{BinariesVerb, BinaryKind, UploadArgs, name};
use super::output;
use crate::client::error::Error;
use crate::client::http::Client;
use crate::client::message::{Body, Request};
use anyhow::Context as _;
use doyen_api::rest::responses::{Binary, Success};
use doyen_support::{script, text};
use reqwest::{Method, StatusCode};
use serde_json::json;
use std::collections::BTreeMap;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Stores a file as the newest version of a binary. A repeated upload only adds an equal version.
pub(super) async fn upload(client: &Client, args: &UploadArgs, json: bool) -> Result<(), Error> {
    let path = &args.file;
    let unusable = |why: &dyn std::fmt::Display| Error::Usage(format!("{}: {why}", path.display()));
    let file = std::fs::metadata(path).map_err(|error| unusable(&error))?;
    if !file.is_file() {
        return Err(unusable(&"expected a regular file"));
    }
    let is_executable = file.permissions().mode() & 0o111 != 0;
    let kind = args.kind.or_else(|| kind_of(path, is_executable));
    let kind =
        kind.ok_or_else(|| unusable(&"cannot tell what kind of file this is: use --type"))?;
    let name = match &args.name {
        Some(name) => name.clone(),
        None => default_name(path).map_err(|why| unusable(&format!("{why}: use --name")))?,
    };
    client.progress.show(&format!("uploading {name}"));
    let request = Request::new(Method::POST, &["binaries", &name]).body(Body::File {
        path: path.clone(),
        content_type: content_type(kind),
    });
    let stored: Success = client.call(&request).await?.json()?;
    client.progress.clear();
    output::warnings(client, &stored);
    if json {
        let uploaded = json!({"status": "SUCCESS", "name": name, "bytes": file.len()});
        return output::json(uploaded.to_string().as_bytes());
    }
    let size = indicatif::HumanBytes(file.len());
    text::line(&format!("Uploaded {name} ({size})"));
    Ok(())
}

pub(super) async fn run(client: &Client, verb: &BinariesVerb, json: bool) -> Result<(), Error> {
    match verb {
        BinariesVerb::List => list(client, json).await,
        BinariesVerb::Delete { name } => {
            let request = Request::new(Method::DELETE, &["binaries", name]);
            let response = client.send(&request).await?;
            if !(response.status == StatusCode::NOT_FOUND && response.is_repeat) {
                response.success()?;
            }
            if json {
                return output::json(br#"{"status":"SUCCESS"}"#);
            }
            text::line(&format!("Deleted {name}"));
            Ok(())
        }
    }
}

async fn list(client: &Client, json: bool) -> Result<(), Error> {
    let response = client.call(&Request::get(&["binaries"])).await?;
    if json {
        return output::body(&response);
    }
    let binaries: BTreeMap<String, Binary> = response.json()?;
    let rows = binaries.into_iter().map(|(name, binary)| {
        vec![
            name,
            binary.binary_type.to_string(),
            output::time(&binary.upload_time),
            output::checksum(&binary.sha256),
            output::cell(binary.owner),
            output::cell(binary.uploader),
        ]
    });
    let optional = ["sha256", "owner", "uploader"];
    output::table_with(
        &["name", "type", "uploaded"],
        &optional,
        &[],
        rows.collect(),
    );
    Ok(())
}

/// The file's name without its extension; of a wheel, the name of the distribution.
fn default_name(path: &Path) -> anyhow::Result<String> {
    let stem = path.file_stem().and_then(|stem| stem.to_str());
    let stem = stem.context("the name is not valid UTF-8")?;
    match stem.split_once('-') {
        Some((distribution, _)) if extension(path) == "whl" => name(distribution),
        _ => name(stem),
    }
}

fn extension(path: &Path) -> String {
    let extension = path.extension().unwrap_or_default();
    extension.to_string_lossy().to_ascii_lowercase()
}

fn kind_of(path: &Path, is_executable: bool) -> Option<BinaryKind> {
    let mut head = Vec::new();
    let file = std::fs::File::open(path);
    // An unreadable file is reported by the upload.
    let is_unreadable = file
        .and_then(|f| f.take(256).read_to_end(&mut head))
        .is_err();
    let is_script = head.starts_with(b"#!");
    match extension(path).as_str() {
        "jar" => Some(BinaryKind::Jar),
        "whl" => Some(BinaryKind::Wheel),
        "egg" | "zip" => Some(BinaryKind::Egg),
        "py" if !(is_script && is_executable) => Some(BinaryKind::Python),
        _ if script::is_meant_as_program(&head) || is_unreadable => Some(BinaryKind::Executable),
        _ => None,
    }
}

const fn content_type(kind: BinaryKind) -> &'static str {
    match kind {
        BinaryKind::Jar => "application/java-archive",
        BinaryKind::Wheel => "application/python-wheel",
        BinaryKind::Egg => "application/python-egg",
        BinaryKind::Python => "text/x-python",
        BinaryKind::Executable => "application/x-executable",
    }
}
