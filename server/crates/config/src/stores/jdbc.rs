//! spark-jobserver's JDBC URLs, as the URLs that Doyen's PostgreSQL client takes.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use std::collections::BTreeMap;

/// The database that a JDBC URL names.
pub(crate) enum Database {
    Postgres(PostgresUrl),
    /// H2 in a file or in memory: spark-jobserver's default, for one host.
    LocalH2,
    /// The name of another kind of database.
    Other(String),
}

/// A JDBC URL of PostgreSQL, converted.
pub(crate) struct PostgresUrl {
    /// `postgres://…`, without the password.
    pub(crate) url: String,
    pub(crate) password: Option<String>,
    /// The names of parameters that have no counterpart.
    pub(crate) ignored: Vec<String>,
}

/// `user` and `password` are the settings beside the URL. As in JDBC, the URL's own values win.
pub(crate) fn database(url: &str, user: Option<&str>, password: Option<&str>) -> Database {
    let url = url.trim();
    let (kind, rest) = url
        .strip_prefix("jdbc:")
        .and_then(|rest| rest.split_once(':'))
        .unwrap_or(("an unknown database", ""));
    match kind {
        "postgresql" => Database::Postgres(postgres(rest, user, password)),
        "h2" if rest.starts_with("tcp:") || rest.starts_with("ssl:") => {
            Database::Other("an H2 server".to_owned())
        }
        "h2" => Database::LocalH2,
        _ => Database::Other(kind.to_owned()),
    }
}

fn postgres(rest: &str, user: Option<&str>, password: Option<&str>) -> PostgresUrl {
    let (place, query) = rest.split_once('?').unwrap_or((rest, ""));
    let place = match place.strip_prefix("//") {
        Some(place) => place.to_owned(),
        None => format!("localhost/{}", place.trim_start_matches('/')),
    };
    let mut parameters = BTreeMap::new();
    parameters.extend(user.map(|user| ("user", user.to_owned())));
    let mut password = password.map(str::to_owned);
    let mut ignored = Vec::new();
    for (name, value) in url::form_urlencoded::parse(query.as_bytes()) {
        let value = value.into_owned();
        match &*name {
            "password" => password = Some(value),
            "user" => drop(parameters.insert("user", value)),
            "sslmode" => drop(parameters.insert("sslmode", value)),
            "sslrootcert" => drop(parameters.insert("sslrootcert", value)),
            "connectTimeout" => drop(parameters.insert("connect_timeout", value)),
            "currentSchema" => {
                let path = value.replace('\\', "\\\\").replace(' ', "\\ ");
                parameters.insert("options", format!("-c search_path={path}"));
            }
            "ssl" if value == "false" => {}
            "ssl" => drop(parameters.entry("sslmode").or_insert("verify-full".into())),
            _ => ignored.push(name.into_owned()),
        }
    }
    let pairs = parameters.iter().filter(|(_, value)| !value.is_empty());
    let pairs: Vec<String> = pairs
        .map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC)))
        .collect();
    PostgresUrl {
        url: format!("postgres://{place}?{}", pairs.join("&")),
        password: password.filter(|password| !password.is_empty()),
        ignored,
    }
}

/// The URL without its parameters and user, either of which may hold a password.
pub(crate) fn without_secrets(url: &str) -> String {
    let start = url.split(['?', ';']).next().unwrap_or_default();
    match start.rsplit_once('@') {
        Some((_, place)) => format!("…@{place}"),
        None if start.len() < url.len() => format!("{start}…"),
        None => url.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio_postgres::Config;

    fn converted(url: &str) -> PostgresUrl {
        match database(url, Some("job server"), Some("outside")) {
            Database::Postgres(converted) => converted,
            _ => panic!("{url} is not PostgreSQL's"),
        }
    }

    #[test]
    fn hosts_user_and_schema_carry_over() {
        let found =
            converted("jdbc:postgresql://a:1,b:2/jobs?currentSchema=sjs&prepareThreshold=0");
        let expected =
            "host=a,b port=1,2 dbname=jobs user='job server' options='-c search_path=sjs'";
        let expected: Config = expected.parse().unwrap();
        assert_eq!(found.url.parse::<Config>().unwrap(), expected);
        assert_eq!(found.password.as_deref(), Some("outside"));
        assert_eq!(found.ignored, ["prepareThreshold"]);
    }

    #[test]
    fn url_wins_and_tls_is_kept() {
        let found = converted("jdbc:postgresql:jobs?user=u&password=p%26q&ssl=true");
        assert_eq!(
            found.url,
            "postgres://localhost/jobs?sslmode=verify%2Dfull&user=u"
        );
        assert_eq!(found.password.as_deref(), Some("p&q"));
    }
}
