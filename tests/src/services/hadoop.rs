//! What Hadoop's servers have in common: their kind of configuration, and lists of jars.

use super::jars::Jar;
use std::fmt::{Display, Write};

/// `log4j.properties`: without it a server logs nothing.
pub(super) const LOG4J: &str = "log4j.rootLogger=WARN,out\n\
    log4j.appender.out=org.apache.log4j.ConsoleAppender\n\
    log4j.appender.out.target=System.err\n\
    log4j.appender.out.layout=org.apache.log4j.PatternLayout\n\
    log4j.appender.out.layout.ConversionPattern=%d %p %c{1}: %m%n\n";

/// The text of a file such as `core-site.xml`.
pub(super) fn site(properties: &[(impl Display, impl Display)]) -> String {
    let mut text = String::from("<configuration>\n");
    for (name, value) in properties {
        let _ = writeln!(
            text,
            "<property><name>{name}</name><value>{value}</value></property>"
        );
    }
    text + "</configuration>\n"
}

/// The jars of a list with a SHA-256 and a path on each line.
pub(super) fn parse_jars(list: &'static str) -> Vec<Jar> {
    let pairs = list.lines().filter_map(|line| line.split_once(' '));
    pairs.map(|(sha256, path)| Jar { path, sha256 }).collect()
}
