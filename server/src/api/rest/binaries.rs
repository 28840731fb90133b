//! The operations of `/binaries` and `/data`.

use super::common::name;
use super::description::{Description, JSON, TEXT, array, binary, schema, string};
use serde_json::json;

const BYTES: &str = "application/octet-stream";
const BINARY_TYPES: [&str; 7] = [
    "application/java-archive",
    "application/python-wheel",
    "application/python-egg",
    "application/python-archive",
    "application/zip",
    "text/x-python",
    "application/x-executable",
];

fn of_binary(summary: &str) -> Description {
    Description::new("binaries", summary).path("name", &name(), "The binary's name.")
}

pub(super) fn list_binaries() -> Description {
    let text = "The newest version of each.";
    Description::new("binaries", "List the binaries").json(200, &schema("BinaryList"), text)
}

pub(super) fn get_binary() -> Description {
    of_binary("Get a binary's type and upload time")
        .json(200, &schema("Binary"), "Its newest version.")
        .error(404, "There is no such binary.")
}

pub(super) fn upload_binary() -> Description {
    let content = BINARY_TYPES.map(|media| (media, binary()));
    of_binary("Upload a new version of a binary")
        .body(
            &content,
            true,
            "The file. `Content-Type` says what kind it is.",
        )
        .success(201, "It is stored.")
        .links(
            201,
            &["getBinary", "deleteBinary"],
            "name",
            "$request.path.name",
        )
        .error(
            400,
            "The body is empty or not the archive that its type says.",
        )
        .error(500, "The binary store has failed.")
}

pub(super) fn delete_binary() -> Description {
    of_binary("Delete all versions of a binary")
        .success(200, "It is deleted.")
        .error(403, "A job that has not ended uses it.")
        .error(404, "There is no such binary.")
}

fn of_data_file(summary: &str) -> Description {
    Description::new("data", summary).path("name", &name(), "The name that the upload returned.")
}

pub(super) fn list_data() -> Description {
    let names = array(&string());
    Description::new("data", "List the data files").json(200, &names, "Their names, oldest first.")
}

pub(super) fn reset_data() -> Description {
    Description::new("data", "Delete all data files")
        .details("Another value of `reset` gets 200 with the text `ERROR`, as in spark-jobserver.")
        .reset()
        .content(200, TEXT, &string(), "Done; with `sync=false`, begun.")
}

pub(super) fn get_data() -> Description {
    of_data_file("Download a data file")
        .content(200, BYTES, &binary(), "Its content.")
        .error(404, "There is no such file.")
}

pub(super) fn upload_data() -> Description {
    let prefix = json!({"type": "string", "minLength": 1, "maxLength": 200});
    let text = "The prefix of the file's name, without `..`, slashes or control characters.";
    Description::new("data", "Upload a data file for jobs")
        .path("name", &prefix, text)
        .body(&[(BYTES, binary())], false, "The content, of any type.")
        .json(200, &schema("StoredData"), "It is stored.")
        .links(
            200,
            &["getData", "deleteData"],
            "name",
            "$response.body#/result/filename",
        )
        .error(400, "The prefix is not allowed.")
        .error(507, "There are too many data files.")
}

pub(super) fn delete_data() -> Description {
    let text = "It is deleted. The body is `OK`, which as in spark-jobserver is labelled as JSON.";
    of_data_file("Delete a data file")
        .empty(200, text)
        .detail(200, "content", JSON, json!({}))
        .error(400, "There is no such file.")
        .error(404, "The name is too long.")
}
