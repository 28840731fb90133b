//! `/binaries`.

use crate::App;
use crate::description::common::name;
use crate::description::{Description, binary, schema};
use crate::http::body::{BodyReader, announced};
use crate::http::open::Open;
use crate::http::reply::{self, Failure, Outcome};
use crate::http::request::ApiRequest;
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use doyen_auth::audit::Detail;
use doyen_core::records::job;
use doyen_service::binaries::{self, Format, StoredVersion, Version};
use doyen_support::time::instant;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

const ACCEPTED_TYPES: &str = "set Content-Type to application/java-archive, \
    application/python-wheel, application/python-egg, application/zip, text/x-python or \
    application/x-executable";
const BINARY_TYPES: [&str; 7] = [
    "application/java-archive",
    "application/python-wheel",
    "application/python-egg",
    "application/python-archive",
    "application/zip",
    "text/x-python",
    "application/x-executable",
];

/// The newest version of a binary. Without `details` all values are strings, as in spark-jobserver.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub struct Binary {
    /// Its name. Absent in the list, where the name is the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub app_name: Option<String>,
    #[schema(value_type = BinaryType)]
    pub binary_type: Open<BinaryType>,
    #[schema(format = DateTime)]
    pub upload_time: String,
    /// The checksum, by which a job names the version that it ran.
    #[serde(default)]
    #[schema(required = true)]
    pub sha256: String,
    /// Absent if it is not recorded.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub owner: Option<String>,
    /// Who uploaded this version; absent if it is not recorded.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub uploader: Option<String>,
    /// With `details`: its size.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub bytes: Option<u64>,
    /// With `details`: how many versions are remembered.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub versions: Option<usize>,
}

/// The last 50 versions of a binary, newest first.
#[derive(Serialize, ToSchema)]
pub(super) struct BinaryVersions(Vec<BinaryVersion>);

/// One upload of a binary.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub struct BinaryVersion {
    pub sha256: String,
    #[schema(value_type = BinaryType)]
    pub binary_type: Open<BinaryType>,
    #[schema(format = DateTime)]
    pub upload_time: String,
    pub bytes: u64,
    /// Absent if it is not recorded.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub uploader: Option<String>,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub enum BinaryType {
    Jar,
    Egg,
    Wheel,
    Executable,
}

/// The binaries by name.
#[derive(Serialize, ToSchema)]
pub(super) struct BinaryList(BTreeMap<String, Binary>);

impl BinaryVersion {
    fn of(version: &Version) -> Self {
        Self {
            sha256: version.sha256.clone(),
            binary_type: Open::Known(match version.binary_type {
                // Only the entry of a class path can be a URI.
                job::BinaryType::Jar | job::BinaryType::Uri => BinaryType::Jar,
                job::BinaryType::Egg => BinaryType::Egg,
                job::BinaryType::Wheel => BinaryType::Wheel,
                job::BinaryType::Executable => BinaryType::Executable,
            }),
            upload_time: instant(version.uploaded),
            bytes: version.bytes,
            uploader: version.uploader.clone(),
        }
    }
}

impl Binary {
    fn new(app_name: Option<String>, binary: &binaries::Binary, has_details: bool) -> Self {
        let newest = BinaryVersion::of(&binary.newest);
        Self {
            app_name,
            binary_type: newest.binary_type,
            upload_time: newest.upload_time,
            sha256: newest.sha256,
            owner: binary.owner.clone(),
            uploader: newest.uploader,
            bytes: has_details.then_some(newest.bytes),
            versions: has_details.then(|| binary.versions().count()),
        }
    }
}

pub(super) async fn list(app: &App, request: &ApiRequest) -> Outcome {
    let has_details = super::wants_details(request)?;
    let all = binaries::list(&app.service, &request.caller).await?;
    let all = all
        .into_iter()
        .map(|(name, binary)| (name, Binary::new(None, &binary, has_details)));
    Ok(reply::json(StatusCode::OK, &BinaryList(all.collect())))
}

pub(super) async fn get(app: &App, request: &ApiRequest) -> Outcome {
    let name = request.segment(1);
    let has_details = super::wants_details(request)?;
    let binary = binaries::get(&app.service, &request.caller, name).await?;
    let binary = Binary::new(Some(name.to_owned()), &binary, has_details);
    Ok(reply::json(StatusCode::OK, &binary))
}

pub(super) async fn versions(app: &App, request: &ApiRequest) -> Outcome {
    let binary = binaries::get(&app.service, &request.caller, request.segment(1)).await?;
    let versions = BinaryVersions(binary.versions().map(BinaryVersion::of).collect());
    Ok(reply::json(StatusCode::OK, &versions))
}

pub(super) async fn upload(app: &App, request: &ApiRequest, body: Body) -> Outcome {
    let content = BodyReader::upload(app, request, body)?.into_stream();
    let length = announced(&request.headers);
    let name = request.segment(1);
    let format = format_of(&request.headers)?;
    let StoredVersion { sha256, warning } =
        binaries::upload(&app.service, &request.caller, name, format, length, content).await?;
    let mut response = reply::success_with(StatusCode::CREATED, None, Vec::from_iter(warning));
    response.extensions_mut().insert(Detail::Upload { sha256 });
    Ok(response)
}

/// The format that the content type names. Python that is no wheel is stored as `Egg`, which every
/// release can read.
fn format_of(headers: &HeaderMap) -> Result<Format, Failure> {
    let given = headers.get(CONTENT_TYPE).and_then(|v| v.to_str().ok());
    let mut parts = given.unwrap_or("application/octet-stream").split(';');
    let media = parts.next().unwrap_or("").trim().to_ascii_lowercase();
    let parameters: Vec<&str> = parts.map(str::trim).filter(|p| !p.is_empty()).collect();
    let only_charset = parameters.iter().all(|parameter| {
        let name = parameter.split('=').next().unwrap_or("").trim();
        name.eq_ignore_ascii_case("charset")
    });
    let shown = [&[media.as_str()], parameters.as_slice()]
        .concat()
        .join("; ");
    let unsupported = || {
        let text = format!("Unsupported binary type {shown}: {ACCEPTED_TYPES}");
        reply::error(StatusCode::UNSUPPORTED_MEDIA_TYPE, &text).into()
    };
    let (binary_type, is_archive) = match media.as_str() {
        _ if !only_charset => return Err(unsupported()),
        "application/java-archive" | "application/x-java-archive" => (job::BinaryType::Jar, true),
        "application/python-egg" | "application/python-archive" | "application/zip" => {
            (job::BinaryType::Egg, true)
        }
        "text/x-python" | "application/x-python" => (job::BinaryType::Egg, false),
        "application/python-wheel" => (job::BinaryType::Wheel, true),
        "application/x-executable" => (job::BinaryType::Executable, false),
        _ => return Err(unsupported()),
    };
    Ok(Format {
        binary_type,
        is_archive,
    })
}

pub(super) async fn delete(app: &App, request: &ApiRequest) -> Outcome {
    binaries::delete(&app.service, &request.caller, request.segment(1)).await?;
    Ok(reply::success(StatusCode::OK, None))
}

fn of_binary(summary: &str) -> Description {
    Description::new("binaries", summary).path("name", &name(), "The binary's name.")
}

pub(super) fn describe_list() -> Description {
    let text = "The newest version of each.";
    Description::new("binaries", "List the binaries")
        .with_details()
        .json(200, &schema("BinaryList"), text)
}

pub(super) fn describe_get() -> Description {
    of_binary("Get the newest version of a binary")
        .with_details()
        .json(200, &schema("Binary"), "Its newest version.")
        .error(404, "There is no such binary.")
}

pub(super) fn describe_versions() -> Description {
    of_binary("List the versions of a binary")
        .json(200, &schema("BinaryVersions"), "Newest first.")
        .error(404, "There is no such binary.")
}

pub(super) fn describe_upload() -> Description {
    let content = BINARY_TYPES.map(|media| (media, binary()));
    of_binary("Upload a new version of a binary")
        .body(
            &content,
            true,
            "The file. `Content-Type` gives its `binary-type`: `Jar`, `Wheel`, `Executable`, or \
             `Egg` for all other Python.",
        )
        .success(201, "It is stored, with `warnings` if it may not run.")
        .links(
            201,
            &["getBinary", "deleteBinary"],
            "name",
            "$request.path.name",
        )
        .error(
            400,
            "The body is empty, not the archive that its type says, a script that cannot run, or \
             Python in UTF-16.",
        )
        .error(
            403,
            "Binaries are protected, and this one is not the caller's.",
        )
        .error(500, "The binary store has failed.")
}

pub(super) fn describe_delete() -> Description {
    of_binary("Delete all versions of a binary")
        .success(200, "It is deleted.")
        .error(
            403,
            "A job that has not ended uses it, or it is protected and not the caller's.",
        )
        .error(404, "There is no such binary.")
}
