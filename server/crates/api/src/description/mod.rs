//! A builder for the description of one operation.

pub(super) mod common;

use serde_json::{Map, Value, json};

pub(super) const JSON: &str = "application/json";
pub(super) const TEXT: &str = "text/plain";

/// An OpenAPI operation object.
pub(super) struct Description {
    fields: Map<String, Value>,
    parameters: Vec<Value>,
    responses: Map<String, Value>,
    /// The schema of its errors in JSON.
    errors: Value,
}

/// A reference to a schema of the document.
pub(super) fn schema(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{name}")})
}

pub(super) fn array(items: &Value) -> Value {
    json!({"type": "array", "items": items})
}

pub(super) fn string() -> Value {
    json!({"type": "string"})
}

pub(super) fn boolean(default: bool) -> Value {
    json!({"type": "boolean", "default": default})
}

pub(super) fn binary() -> Value {
    json!({"type": "string", "format": "binary"})
}

impl Description {
    pub(super) fn new(tag: &str, summary: &str) -> Self {
        let fields = [("tags", json!([tag])), ("summary", json!(summary))];
        Self {
            fields: fields
                .map(|(key, value)| (key.to_owned(), value))
                .into_iter()
                .collect(),
            parameters: Vec::new(),
            responses: Map::new(),
            errors: schema("ErrorResponse"),
        }
    }

    /// Its errors have this schema from here on.
    pub(super) fn with_errors(self, errors: Value) -> Self {
        Self { errors, ..self }
    }

    /// Sets any field of the operation object.
    pub(super) fn field(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.fields.insert(name.to_owned(), value.into());
        self
    }

    pub(super) fn details(self, text: &str) -> Self {
        self.field("description", text)
    }

    pub(super) fn parameter(mut self, parameter: Value) -> Self {
        self.parameters.push(parameter);
        self
    }

    pub(super) fn path(self, name: &str, schema: &Value, text: &str) -> Self {
        self.parameter(json!({
            "name": name, "in": "path", "required": true, "schema": schema, "description": text,
        }))
    }

    pub(super) fn query(self, name: &str, schema: &Value, text: &str) -> Self {
        self.parameter(json!({"name": name, "in": "query", "schema": schema, "description": text}))
    }

    /// A request body in any of these media types.
    pub(super) fn body(self, content: &[(&str, Value)], required: bool, text: &str) -> Self {
        let content = content.iter();
        let content =
            content.map(|(media, schema)| ((*media).to_owned(), json!({"schema": schema})));
        let content: Map<String, Value> = content.collect();
        let body = json!({"description": text, "required": required, "content": content});
        self.field("requestBody", body)
            .error(408, "The body has stalled.")
            .error(413, "The body is too large.")
            .error(
                415,
                "The body's type, encoding or compression is not supported.",
            )
    }

    /// Sets the description of a response, which has no body unless one is added.
    pub(super) fn empty(mut self, status: u16, text: &str) -> Self {
        let response = self.responses.entry(status.to_string());
        response.or_insert(Value::Null)["description"] = json!(text);
        self
    }

    pub(super) fn content(self, status: u16, media: &str, schema: &Value, text: &str) -> Self {
        self.empty(status, text)
            .detail(status, "content", media, json!({"schema": schema}))
    }

    pub(super) fn json(self, status: u16, schema: &Value, text: &str) -> Self {
        self.content(status, JSON, schema, text)
    }

    pub(super) fn success(self, status: u16, text: &str) -> Self {
        self.json(status, &schema("Success"), text)
    }

    /// One more cause of an error status. Handlers answer in JSON, the layer before them in text.
    pub(super) fn error(self, status: u16, text: &str) -> Self {
        let known = self.responses.get(&status.to_string());
        let known = known.and_then(|response| response["description"].as_str());
        let text = known.map_or_else(|| text.to_owned(), |known| format!("{known} {text}"));
        let errors = self.errors.clone();
        self.json(status, &errors, &text)
            .detail(status, "content", TEXT, json!({"schema": string()}))
            .header(status, "Doyen-Error", &string(), "The error code.")
    }

    /// A header of a response that was described before.
    pub(super) fn header(self, status: u16, name: &str, schema: &Value, text: &str) -> Self {
        let header = json!({"schema": schema, "description": text});
        self.detail(status, "headers", name, header)
    }

    /// Says that a part of a response is a parameter of these operations.
    pub(super) fn links(mut self, status: u16, targets: &[&str], name: &str, value: &str) -> Self {
        for target in targets {
            let link = json!({"operationId": target, "parameters": {name: value}});
            self = self.detail(status, "links", target, link);
        }
        self
    }

    pub(super) fn detail(mut self, status: u16, group: &str, name: &str, value: Value) -> Self {
        if let Some(response) = self.responses.get_mut(&status.to_string()) {
            response[group][name] = value;
        }
        self
    }

    pub(super) fn build(mut self) -> Value {
        if !self.parameters.is_empty() {
            self.fields
                .insert("parameters".into(), self.parameters.into());
        }
        self.fields
            .insert("responses".into(), self.responses.into());
        self.fields.into()
    }
}
