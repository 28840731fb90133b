//! Livy's sessions keep their variables and statements.

use super::site::{Clients, expect};
use doyen_tests::api::Api;
use doyen_tests::http::Call;
use doyen_tests::livy::Session;
use serde_json::{Value, json};

/// A session that counts its uses, in a variable of each language.
pub(super) struct Notebook {
    pub(super) id: u64,
    uses: u64,
    /// Each statement, as it read when it ended.
    statements: Vec<Value>,
}

/// Returns the id of a new session, once it is idle.
pub(super) async fn create(api: &Api, request: &Value) -> u64 {
    let session = Session::create(api, request).await.unwrap();
    session.get("").await.unwrap()["id"].as_u64().unwrap()
}

pub(super) fn attached_to(context: &str) -> Value {
    json!({"conf": {"doyen.context": context}})
}

impl Notebook {
    pub(super) async fn open(api: &Api, request: &Value) -> Self {
        let mut notebook = Self {
            id: create(api, request).await,
            uses: 0,
            statements: Vec::new(),
        };
        notebook.run(api, "pyspark", "uses = 0").await;
        notebook.run(api, "spark", "var uses = 0").await;
        notebook
            .run(api, "sql", "create temp view answer as select 42")
            .await;
        // Under a budget, code and output of this size move to the binary store later.
        notebook.print(api, 500).await;
        notebook
    }

    /// Runs statements through each server, and reads all statements at each.
    pub(super) async fn work(&mut self, clients: &Clients) {
        for api in clients {
            self.uses += 1;
            for kind in ["pyspark", "spark"] {
                let output = self.run(api, kind, "uses += 1; print(uses)").await;
                let text = output["text/plain"].as_str().unwrap();
                assert_eq!(text.trim(), self.uses.to_string(), "{kind}");
            }
            let table = self.run(api, "sql", "select * from answer").await;
            assert_eq!(table["application/json"]["data"], json!([[42]]));
            // Code and output of this size are in the binary store.
            self.print(api, 8_000).await;
        }
        for api in clients {
            let listed = Session::numbered(api, self.id)
                .get("/statements")
                .await
                .unwrap();
            let listed = listed["statements"].as_array().unwrap();
            assert_eq!(listed.len(), self.statements.len());
            for (now, before) in listed.iter().zip(&self.statements) {
                assert_eq!(now, before);
            }
        }
    }

    async fn print(&mut self, api: &Api, words: usize) {
        let text = "\"größe\"".repeat(words);
        let output = self.run(api, "pyspark", &format!("print('{text}')")).await;
        assert_eq!(output["text/plain"], text);
    }

    async fn run(&mut self, api: &Api, kind: &str, code: &str) -> Value {
        let session = Session::numbered(api, self.id);
        let id = session.post(kind, code).await.unwrap();
        assert_eq!(id, self.statements.len() as u64);
        let statement = session
            .statement_in(id, &["available", "cancelled"])
            .await
            .unwrap();
        assert_eq!(statement["code"], code);
        assert_eq!(statement["output"]["status"], "ok", "{statement}");
        self.statements.push(statement.clone());
        statement["output"]["data"].clone()
    }
}

/// Each server attaches a session, which the other one uses and deletes.
pub(super) async fn pass_between_servers([first, second]: &Clients, context: &str) {
    for (here, there) in [(first, second), (second, first)] {
        let id = create(here, &attached_to(context)).await;
        let session = Session::numbered(there, id);
        assert_eq!(
            session.run("sql", "select 1").await.unwrap()["status"],
            "ok"
        );
        session.delete().await.unwrap();
        expect(here, &format!("GET /sessions/{id}"), 404).await;
    }
}

/// Each server finds the session by its name, and refuses the name to another.
pub(super) async fn assert_named(clients: &Clients, name: &str, id: u64) {
    for api in clients {
        assert_eq!(
            expect(api, &format!("GET /sessions/{name}"), 200).await["id"],
            id
        );
        let duplicate = Call::post("/sessions", json!({"name": name}).to_string());
        api.call(duplicate).await.unwrap().expect(&[400]).unwrap();
    }
}

/// A new server takes a statement that is too long for an old driver. Only that statement fails.
pub(super) async fn assert_long_statement_fails(new: &Api, old_context: &str) {
    let session = Session::create(new, &attached_to(old_context))
        .await
        .unwrap();
    let code = format!("select 1 -- {}", "x".repeat(20_000_000));
    assert_eq!(session.run("sql", &code).await.unwrap()["status"], "error");
    assert_eq!(
        session.run("sql", "select 1").await.unwrap()["status"],
        "ok"
    );
    session.delete().await.unwrap();
}
