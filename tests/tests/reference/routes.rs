//! Routes and their JSON types, from a server's OpenAPI document.

use super::{check, code, table, text};
use doyen_tests::fixtures::{cluster, stop_clean};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// A status, and one sentence of its description.
type Cause<'a> = (&'a str, &'a str);

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn join(parts: impl Iterator<Item = String>, separator: &str) -> String {
    let parts: Vec<_> = parts.filter(|part| !part.is_empty()).collect();
    parts.join(separator)
}

fn paragraph(text: &str) -> String {
    match text.trim() {
        "" => String::new(),
        text => format!("{text}\n\n"),
    }
}

fn literal(value: &Value) -> String {
    value.as_str().map_or_else(|| format!("`{value}`"), code)
}

fn type_of(schema: &Value) -> String {
    if let Some(name) = text(&schema["$ref"]).strip_prefix("#/components/schemas/") {
        return format!("[{name}](types.md#{})", name.to_lowercase());
    }
    let choices = text(&schema["pattern"]).strip_prefix("^(");
    if let Some(choices) = choices.and_then(|rest| rest.strip_suffix(")$")) {
        return join(choices.split('|').map(code), ", ");
    }
    let named = |name: &Value| match text(name) {
        "array" => format!("array of ({})", type_of(&schema["items"])),
        "object" if schema["additionalProperties"].is_object() => {
            format!("map of ({})", type_of(&schema["additionalProperties"]))
        }
        "string" if schema["format"] == "date-time" => "time".to_owned(),
        "" => "any".to_owned(),
        name => name.to_owned(),
    };
    if schema["enum"].is_array() {
        join(elements(&schema["enum"]).map(literal), ", ")
    } else if schema["oneOf"].is_array() {
        join(elements(&schema["oneOf"]).map(type_of), " or ")
    } else if schema["type"].is_array() {
        join(elements(&schema["type"]).map(named), " or ")
    } else {
        named(&schema["type"])
    }
}

/// The table of an object's fields. An optional one ends in `?`.
fn fields(schema: &Value) -> String {
    let rows = entries(&schema["properties"]).map(|(name, field)| {
        let is_required = elements(&schema["required"]).any(|it| text(it) == name);
        let mark = if is_required { "" } else { "?" };
        let parts = std::iter::once(field).chain(elements(&field["oneOf"]));
        let meaning = join(parts.map(|it| text(&it["description"]).to_owned()), " ");
        [code(name) + mark, type_of(field), meaning]
    });
    table(["field", "type", "meaning"], rows)
}

fn definition(schema: &Value) -> String {
    if schema["allOf"].is_array() {
        join(
            elements(&schema["allOf"]).map(definition),
            "It also has:\n\n",
        )
    } else if schema["properties"].is_object() {
        fields(schema)
    } else {
        format!("Type: {}.\n\n", type_of(schema))
    }
}

/// The forms of a request's or a response's body.
fn content(body: &Value) -> String {
    let forms = entries(&body["content"]).map(|(media, form)| match media.as_str() {
        "application/json" => type_of(&form["schema"]),
        media => code(media),
    });
    join(forms, ", ")
}

fn parameter(parameter: &Value) -> [String; 4] {
    let schema = &parameter["schema"];
    let place = text(&parameter["in"]);
    let mut meaning = text(&parameter["description"]).to_owned();
    if parameter["required"] == true && place != "path" {
        meaning += " Required.";
    }
    for (key, label) in [("default", "Default"), ("maxLength", "Max length")] {
        if let Some(value) = schema.get(key) {
            meaning += &format!(" {label}: {}.", literal(value));
        }
    }
    let name = code(text(&parameter["name"]));
    [name, place.to_owned(), type_of(schema), meaning]
}

fn sentences(response: &Value) -> impl Iterator<Item = &str> {
    let description = text(&response["description"]);
    description.split_inclusive(". ").map(str::trim)
}

/// The errors that more than half of the operations have.
fn common_errors(paths: &Value) -> BTreeSet<Cause<'_>> {
    let operations: Vec<_> = entries(paths).flat_map(|(_, it)| entries(it)).collect();
    let mut counts = BTreeMap::<Cause<'_>, usize>::new();
    for &(_, operation) in &operations {
        for (status, response) in entries(&operation["responses"]) {
            for sentence in sentences(response) {
                *counts.entry((status.as_str(), sentence)).or_default() += 1;
            }
        }
    }
    counts.retain(|_, count| *count > operations.len() / 2);
    counts.into_keys().collect()
}

fn responses(operation: &Value, common: &BTreeSet<Cause<'_>>) -> String {
    let mut rows = Vec::new();
    let mut headers = BTreeSet::new();
    for (status, response) in entries(&operation["responses"]) {
        let own = sentences(response).filter(|it| !common.contains(&(status.as_str(), *it)));
        let meaning = join(own.map(str::to_owned), " ");
        if status.starts_with('2') {
            rows.push([status.clone(), content(response), meaning]);
            for (name, header) in entries(&response["headers"]) {
                let meaning = text(&header["description"]).to_owned();
                headers.insert([code(name), type_of(&header["schema"]), meaning]);
            }
        } else if !meaning.is_empty() {
            rows.push([status.clone(), String::new(), meaning]);
        }
    }
    table(["status", "body", "meaning"], rows) + &table(["header", "type", "meaning"], headers)
}

fn request(operation: &Value) -> String {
    let summary = text(&operation["summary"]);
    let mut out = paragraph(&format!("{summary}. {}", text(&operation["description"])));
    let parameters = elements(&operation["parameters"]).map(parameter);
    out += &table(["parameter", "in", "type", "meaning"], parameters);
    if let Some(body) = operation.get("requestBody") {
        let meaning = text(&body["description"]);
        out += &paragraph(&format!("Body: {}. {meaning}", content(body)));
        out += &fields(&body["content"]["application/json"]["schema"]);
    }
    out
}

fn routes(paths: &Value) -> String {
    let common = common_errors(paths);
    let mut subjects = BTreeMap::<&str, String>::new();
    for (path, methods) in entries(paths) {
        for (method, operation) in entries(methods) {
            let out = subjects.entry(text(&operation["tags"][0])).or_default();
            *out += &format!("### `{} {path}`\n\n", method.to_uppercase());
            *out += &request(operation);
            *out += &responses(operation, &common);
        }
    }
    let rows = common
        .iter()
        .map(|&(status, why)| [status, why].map(str::to_owned));
    let mut out = table(["status", "meaning"], rows);
    for (subject, sections) in subjects {
        out += &format!("## {subject}\n\n{sections}");
    }
    out
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routes_and_types() {
    let cluster = cluster(1).await;
    let reply = cluster.api(0).get("/openapi.json").await.unwrap();
    let document = reply.expect(&[200]).unwrap().json();
    stop_clean(cluster, &[]).await;
    check("reference/routes.md", "routes", &routes(&document["paths"]));
    let description = text(&document["info"]["description"]);
    let (lists, rules) = description.split_at(description.find("\n## ").unwrap());
    super::errors::check_codes_and_classes(lists);
    check("reference/rest.md", "rules", rules);
    let mut types = String::new();
    for (name, schema) in entries(&document["components"]["schemas"]) {
        let meaning = paragraph(text(&schema["description"]));
        types += &format!("## {name}\n\n{meaning}{}", definition(schema));
    }
    check("reference/types.md", "types", &types);
}
