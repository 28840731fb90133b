//! `GET /metricz`.

use super::operation::Operation;
use super::reply::Outcome;
use super::{App, reply};
use axum::response::Response;
use std::time::Duration;

#[derive(Default)]
pub(crate) struct Meters {}

impl Meters {
    pub(crate) fn record(&self, _operation: Operation, _outcome: &Outcome, _took: Duration) {}
}

pub(crate) fn get(_app: &App) -> Response {
    reply::not_built("/metricz is")
}
