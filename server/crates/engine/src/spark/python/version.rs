//! Warns of a Python that the context's Spark does not support.

use crate::job::exited;
use crate::keeper::protocol::{AnswerChannel, ChildInput, ChildOutput, ChildSpec, Rung};
use crate::keeper_client::Keeper;
use crate::spark::installation::Installation;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Asks the program of `python` for its version. The keeper starts it, since a user may have named
/// it. If it does not work, its real start will say why.
pub(in crate::spark) async fn warning(
    keeper: &Arc<Keeper>,
    python: ChildSpec,
    spark: &Installation,
) -> Option<String> {
    let spec = ChildSpec {
        child: format!("version-of-{}", python.child),
        arguments: vec!["--version".to_owned()],
        input: ChildInput::File("/dev/null".into()),
        output: ChildOutput::Both,
        log: python.log.with_file_name("python-version.log"),
        answer: AnswerChannel::None,
        ..python
    };
    let mut child = keeper.child(spec).await;
    let Ok(exit) = timeout(ANSWER_TIMEOUT, exited(&mut child)).await else {
        child.signal(Rung::Kill).await;
        return None;
    };
    spark.python_warning(&exit.last_output)
}
