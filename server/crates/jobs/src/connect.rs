//! Which contexts can serve Spark Connect.

use crate::settings::Settings;
use doyen_core::records::context::ContextRecord;

/// Why this context has no Spark Connect service, if that follows from its record.
pub fn unsuitable(context: &ContextRecord) -> Option<&'static str> {
    let settings = Settings::parse(&context.settings).ok()?;
    let engine = settings.text("doyen.engine");
    if engine.is_some_and(|engine| engine != "spark") {
        return Some("it runs no Spark of its own: its doyen.engine is not spark");
    }
    context
        .adhoc
        .then_some("it is ad hoc and ends with its job")
}
