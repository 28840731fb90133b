//! The Spark Connect gateway: keys and settings.

use crate::checks::Context;
use crate::key::{KeyDoc, Kind, key};
use std::ops::RangeInclusive;

pub const PORT: &str = "doyen.connect.port";
const DRIVER_PORTS: &str = "doyen.connect.driver-ports";

pub(super) const KEYS: &[KeyDoc] = &[
    key(
        PORT,
        Kind::Port,
        "0",
        "Port of the Spark Connect gateway on spark.jobserver.bind-address, usually 15002; 0 for \
         no gateway.",
    ),
    key(
        DRIVER_PORTS,
        Kind::Text,
        "",
        "Ports on which drivers accept servers for Spark Connect and Spark's UI, e.g. \
         \"15100-15199\". Each context takes one. Unset: any free port.",
    ),
];

#[derive(Clone, Debug)]
pub struct ConnectSettings {
    pub port: u16,
}

/// Port 0 stands for any free one.
pub(crate) fn driver_ports(context: &mut Context<'_>) -> RangeInclusive<u16> {
    let mut driver_ports = 0..=0;
    if let Some(text) = context.values.maybe_text(DRIVER_PORTS) {
        match port_range(&text) {
            Some(range) => driver_ports = range,
            None => context.refuse(
                DRIVER_PORTS,
                format!("found `{text}`, expected FIRST-LAST, e.g. \"15100-15199\""),
            ),
        }
    }
    driver_ports
}

/// `None` if the gateway is off.
pub(crate) fn read(context: &mut Context<'_>) -> Option<ConnectSettings> {
    let port = context.values.port(PORT);
    if port != 0 && port == context.values.port("spark.jobserver.port") {
        let message = format!("{port} is the HTTP port (spark.jobserver.port) too");
        context.refuse(PORT, message);
    }
    (port != 0).then_some(ConnectSettings { port })
}

fn port_range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-')?;
    let first = first.trim().parse().ok()?;
    let last = last.trim().parse().ok()?;
    (0 < first && first <= last).then_some(first..=last)
}
