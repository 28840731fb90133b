//! Handles a host name that `/etc/hosts` maps to loopback, although other hosts use it to reach
//! this one.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// Debian's installer writes the host's name beside this address.
const DEBIAN: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 1, 1));

/// Whether `found`, the addresses of `host`, hide the one at which other hosts reach this machine.
pub fn is_on_loopback(host: &str, found: &[SocketAddr]) -> bool {
    hides_address(host, found, host_name)
}

/// This machine's name, or an empty string if the kernel does not provide it.
#[must_use]
pub fn host_name() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    name.trim().to_owned()
}

/// Where to listen so that others can connect to `host`, which has the addresses `found` here.
pub fn listen_addresses(
    host: &str,
    found: impl IntoIterator<Item = SocketAddr>,
) -> Vec<SocketAddr> {
    let found: Vec<_> = found.into_iter().collect();
    let Some(first) = found.first().filter(|_| is_on_loopback(host, &found)) else {
        return found;
    };
    let any: IpAddr = match found.iter().any(SocketAddr::is_ipv4) {
        true => Ipv4Addr::UNSPECIFIED.into(),
        false => Ipv6Addr::UNSPECIFIED.into(),
    };
    vec![SocketAddr::new(any, first.port())]
}

/// Any other name on loopback is meant to be there, as for several servers on one machine.
fn hides_address(host: &str, found: &[SocketAddr], machine: impl Fn() -> String) -> bool {
    let first_label = |name: &str| name.trim().split('.').next().map(str::to_lowercase);
    let is_meant = host.parse::<IpAddr>().is_ok()
        || host
            .split('.')
            .any(|label| label.eq_ignore_ascii_case("localhost"));
    let hides = |ip: IpAddr| {
        ip == DEBIAN || (ip.is_loopback() && first_label(host) == first_label(&machine()))
    };
    !is_meant && found.iter().map(SocketAddr::ip).any(hides)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_own_name_leaves_loopback() {
        for (host, address, machine, expected) in [
            ("a.example.org", "127.0.1.1", "other", true),
            ("a.example.org", "127.0.0.1", "A\n", true),
            ("a", "::1", "a.example.org", true),
            ("a.example.org", "10.0.0.1", "a", false),
            ("b.example.org", "127.0.0.2", "a", false),
            ("127.0.1.1", "127.0.1.1", "a", false),
            ("localhost", "127.0.0.1", "localhost.localdomain", false),
            ("a.localhost", "127.0.0.1", "a", false),
        ] {
            let found = [SocketAddr::new(address.parse().unwrap(), 1)];
            let hides = hides_address(host, &found, || machine.to_owned());
            assert_eq!(hides, expected, "{host} {address}");
        }
    }
}
