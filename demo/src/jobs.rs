//! The demo's text and jobs, for both engines.

use super::Engine;
use anyhow::{Context, Result};
use doyen_tests::api::Api;
use doyen_tests::fixtures::prepare_spark_context;
use doyen_tests::program;
use doyen_tests::task::say::step;
use serde_json::{Value, json};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

/// The binary whose jobs finish at once.
pub(super) const QUICK_BINARY: &str = "quick";
/// The name of the jar of Scala jobs.
const JAR: &str = "scala-examples";
/// A JVM, a Spark session and its first job on a slow machine.
pub(super) const SPARK_SOON: Duration = Duration::from_secs(300);
/// How many words are shown, and how long a word must be to say something about the text.
const TOP: usize = 10;
const LETTERS_MIN: usize = 5;
/// The text whose words are counted.
const TEXT: &str = "demo/text/declaration-of-independence.txt";
const SOURCE: &str = "The most frequent words of five letters and more in the Declaration of \
                      Independence (Thomas Jefferson and the Second Continental Congress, 1776; \
                      in the public domain)";

/// Binaries and classes of an engine.
pub(super) struct Work {
    pub(super) engine: Engine,
    /// The Scala examples; empty without Spark.
    jar: Vec<u8>,
    text: Vec<String>,
}

impl Work {
    /// The work for this engine.
    ///
    /// # Errors
    /// A file of the repository cannot be read.
    pub(super) fn of(engine: Engine, jar: Vec<u8>) -> Result<Self> {
        let text = fs::read_to_string(program::root().join(TEXT))?;
        Ok(Self {
            engine,
            jar,
            text: text.lines().map(str::to_owned).collect(),
        })
    }

    /// Names the text and its source.
    pub(super) const fn source(&self) -> &'static str {
        SOURCE
    }

    /// Uploads everything but Spark's wheel, which comes with its context.
    ///
    /// # Errors
    /// A binary is refused.
    pub(super) async fn upload(&self, api: &Api) -> Result<()> {
        api.upload_executable(QUICK_BINARY, executable("quick_job")?)
            .await?;
        match self.engine {
            Engine::Spark => api.upload_jar(JAR, self.jar.clone()).await,
            Engine::Process => {
                api.upload_executable("word-count", executable("word_count")?)
                    .await?;
                api.upload_executable("long-job", executable("long_job")?)
                    .await
            }
        }
    }

    /// Creates the context of the main jobs.
    ///
    /// # Errors
    /// It is refused, or does not start.
    pub(super) async fn create_context(&self, api: &Api, name: &str) -> Result<()> {
        match self.engine {
            Engine::Process => api.create_process_context(name).await,
            Engine::Spark => prepare_spark_context(api, name, &[], SPARK_SOON).await,
        }
    }

    /// Counts the words of the text, and returns the most frequent ones. On Spark a Scala job
    /// counts, and a Python job reads what that has cached.
    ///
    /// # Errors
    /// A job fails, or its result is no table of counts.
    pub(super) async fn count_words(&self, api: &Api, context: &str) -> Result<Vec<(String, u64)>> {
        // Spark is cold: a job may take longer than a request that waits for the result.
        let run = async |title: &str, binary: &str, class: &str, config: Value| {
            let job = async {
                let id = api.start_job(context, binary, class, &config).await?;
                api.wait_job(&id, "FINISHED", SPARK_SOON).await
            };
            step(title, job).await
        };
        let input = json!({"input": {"strings": self.text}});
        let report = match self.engine {
            Engine::Process => run("count the words", "word-count", "word_count", input).await?,
            Engine::Spark => {
                run(
                    "count the words in a Scala job",
                    JAR,
                    "examples.WordCount",
                    input,
                )
                .await?;
                let title = "read its cached counts in a Python job";
                let wanted = json!({"top": TOP, "letters": LETTERS_MIN});
                run(
                    title,
                    "examples",
                    "example_jobs.top_words.TopWordsJob",
                    wanted,
                )
                .await?
            }
        };
        top(&report["result"]).with_context(|| format!("no table of counts: {report}"))
    }

    /// Starts the long job, and returns its id.
    ///
    /// # Errors
    /// It is refused.
    pub(super) async fn start_long_job(
        &self,
        api: &Api,
        context: &str,
        seconds: u64,
    ) -> Result<String> {
        let (binary, class) = match self.engine {
            Engine::Spark => (JAR, "examples.LongJob"),
            Engine::Process => ("long-job", "long_job"),
        };
        api.start_job(context, binary, class, &json!({"seconds": seconds}))
            .await
    }
}

fn executable(name: &str) -> Result<Vec<u8>> {
    let path: PathBuf = program::root().join("demo/jobs").join(name);
    fs::read(&path).with_context(|| format!("cannot read {}", path.display()))
}

/// The most frequent words of an object of counts. The job splits the words; here they lose their
/// punctuation and capitals, so that `Laws,` and `laws` count as one.
fn top(result: &Value) -> Option<Vec<(String, u64)>> {
    let mut counts = std::collections::BTreeMap::<String, u64>::new();
    for (word, count) in result.as_object()? {
        let word = word
            .trim_matches(|c: char| !c.is_alphabetic())
            .to_lowercase();
        if word.chars().count() >= LETTERS_MIN {
            *counts.entry(word).or_default() += count.as_u64()?;
        }
    }
    let mut counts: Vec<(String, u64)> = counts.into_iter().collect();
    counts.sort_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
    counts.truncate(TOP);
    if counts.is_empty() {
        None
    } else {
        Some(counts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn top_words_are_merged_and_sorted() {
        let counts =
            json!({"Laws,": 3, "laws": 4, "people": 2, "the": 78, "World.": 1, "world": 6});
        // `laws` has four letters.
        let expected = vec![("world".to_owned(), 7), ("people".to_owned(), 2)];
        assert_eq!(top(&counts), Some(expected));
        assert_eq!(top(&json!([1, 2])), None);
        assert_eq!(top(&json!({"people": "many"})), None);
        assert_eq!(top(&json!({})), None);
    }

    #[test]
    fn text_and_executables_exist() {
        let work = Work::of(Engine::Process, Vec::new()).unwrap();
        assert!(work.text.len() > 50);
        for name in ["word_count", "long_job", "quick_job"] {
            assert!(executable(name).unwrap().starts_with(b"#!"), "{name}");
        }
        assert!(
            executable("no_job")
                .unwrap_err()
                .to_string()
                .contains("no_job")
        );
    }
}
