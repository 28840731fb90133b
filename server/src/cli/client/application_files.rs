//! `doyen application-files`.

use super::output;
use crate::client::error::Error;
use crate::client::http::Client;
use crate::client::message::Request;
use doyen_api::rest::responses::ApplicationFile;
use doyen_support::text;
use reqwest::{Method, StatusCode};

const PATH: [&str; 2] = ["applications", "files"];

pub(super) const EXAMPLES: &str = "\
Examples:
  doyen application-files
  doyen application-files delete $(sha256sum app.jar | cut -c -64)

`doyen run` uploads these files. Each counts for your quota for a day, or until
you delete it. Applications that use it are not affected.";

#[derive(Debug, clap::Args)]
pub(crate) struct ApplicationFilesArgs {
    #[command(subcommand)]
    verb: Option<Verb>,
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    /// List your files (the default)
    #[command(after_help = EXAMPLES)]
    List,
    /// Delete one of your files
    #[command(after_help = EXAMPLES)]
    Delete {
        /// The file's whole checksum
        sha256: String,
    },
}

pub(super) async fn run(
    client: &Client,
    args: &ApplicationFilesArgs,
    json: bool,
) -> Result<(), Error> {
    match &args.verb {
        None | Some(Verb::List) => list(client, json).await,
        Some(Verb::Delete { sha256 }) => delete(client, sha256, json).await,
    }
}

async fn list(client: &Client, json: bool) -> Result<(), Error> {
    let response = client.call(&Request::get(&PATH)).await?;
    if json {
        return output::body(&response);
    }
    let files: Vec<ApplicationFile> = response.json()?;
    let rows = files.into_iter().map(|file| {
        let size = indicatif::HumanBytes(file.bytes).to_string();
        vec![file.sha256, size, output::time(&file.upload_time)]
    });
    output::table(&["sha256", "size", "uploaded"], &[], rows.collect());
    Ok(())
}

async fn delete(client: &Client, sha256: &str, json: bool) -> Result<(), Error> {
    let request = Request::new(Method::DELETE, &PATH).query("sha256", Some(sha256));
    let response = client.send(&request).await?;
    if !(response.status == StatusCode::NOT_FOUND && response.is_repeat) {
        response.success()?;
    }
    if json {
        return output::json(br#"{"status":"SUCCESS"}"#);
    }
    text::line(&format!("Deleted {sha256}"));
    Ok(())
}
