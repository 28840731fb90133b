//! What a request says about its sender: the `Authorization` header and the client's address.

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use base64::prelude::{BASE64_STANDARD, Engine};
use doyen_auth::{Credentials, Rejection, tokens};
use ipnet::IpNet;
use std::net::{IpAddr, SocketAddr};

/// The header comes first, so that a proxy with a certificate of its own can pass on its users' logins.
pub(super) fn of<'a>(
    headers: &'a HeaderMap,
    certificate: Option<&'a str>,
) -> Result<Credentials<'a>, Rejection> {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    let Some(value) = values.next() else {
        return certificate
            .map(Credentials::Certificate)
            .ok_or(Rejection::Missing);
    };
    let text = value.to_str().ok().filter(|_| values.next().is_none());
    text.and_then(parse).ok_or(Rejection::Invalid(
        "expected one Authorization header: Basic, Bearer or Negotiate",
    ))
}

fn parse(text: &str) -> Option<Credentials<'_>> {
    let (scheme, rest) = text.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(Credentials::Bearer(rest.trim()));
    }
    if scheme.eq_ignore_ascii_case("negotiate") {
        let token = BASE64_STANDARD.decode(rest.trim()).ok()?;
        return Some(Credentials::Negotiate(token));
    }
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let bytes = BASE64_STANDARD.decode(rest.trim()).ok()?;
    // Python's requests and older Java clients send Latin-1.
    let latin1 = |bytes: &[u8]| bytes.iter().copied().map(char::from).collect();
    let text = String::from_utf8(bytes).unwrap_or_else(|error| latin1(error.as_bytes()));
    let (user, password) = text.split_once(':')?;
    Some(Credentials::Password {
        user: user.to_owned(),
        password: password.to_owned(),
    })
}

/// The user name of a password login, unless it looks like a token in the wrong field.
pub(super) fn claimed_user(headers: &HeaderMap) -> Option<String> {
    match of(headers, None) {
        Ok(Credentials::Password { user, .. }) => {
            Some(user).filter(|user| !tokens::is_token(user.trim()) && !user.starts_with("eyJ"))
        }
        _ => None,
    }
}

/// The client's address. Each proxy appends the address that it saw to `X-Forwarded-For`, so the
/// entries are believed from the end, and only as long as a trusted proxy wrote them.
pub(super) fn client_address(peer: IpAddr, headers: &HeaderMap, trusted: &[IpNet]) -> IpAddr {
    let is_trusted = |address: IpAddr| trusted.iter().any(|network| network.contains(&address));
    let mut address = peer.to_canonical();
    if !is_trusted(address) {
        return address;
    }
    let values = headers.get_all("x-forwarded-for").iter().rev();
    let entries = values.flat_map(|value| value.to_str().unwrap_or_default().rsplit(','));
    for entry in entries.map_while(|entry| forwarded_address(entry.trim())) {
        address = entry.to_canonical();
        if !is_trusted(address) {
            break;
        }
    }
    address
}

/// Some proxies, such as Azure's Application Gateway, add the client's port.
fn forwarded_address(entry: &str) -> Option<IpAddr> {
    let with_port = entry.parse().map(|socket: SocketAddr| socket.ip());
    with_port
        .or_else(|_| entry.trim_matches(['[', ']']).parse())
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_trusted_proxies_name_clients() {
        let address = |text: &str| text.parse::<IpAddr>().unwrap();
        let trusted = ["10.0.0.0/30".parse().unwrap()];
        for (peer, forwarded, client) in [
            ("192.0.2.1", "192.0.2.9", "192.0.2.1"),
            ("::ffff:10.0.0.1", "192.0.2.9, 192.0.2.1", "192.0.2.1"),
            ("10.0.0.1", "192.0.2.1, 10.0.0.2", "192.0.2.1"),
            ("10.0.0.1", "192.0.2.1:50123, 10.0.0.2:80", "192.0.2.1"),
            ("10.0.0.1", "[2001:db8::1]:50123", "2001:db8::1"),
            ("10.0.0.1", "[2001:db8::1]", "2001:db8::1"),
            ("10.0.0.1", "2001:db8::1:80", "2001:db8::1:80"),
            ("10.0.0.4", "192.0.2.1", "10.0.0.4"),
            ("10.0.0.1", "192.0.2.9, unknown", "10.0.0.1"),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("x-forwarded-for", forwarded.parse().unwrap());
            assert_eq!(
                client_address(address(peer), &headers, &trusted),
                address(client)
            );
        }
    }
}
