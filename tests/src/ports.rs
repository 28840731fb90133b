//! Free ports on loopback.

use anyhow::{Result, bail};
use std::collections::VecDeque;
use std::net::{Ipv4Addr, TcpListener};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::{Mutex, PoisonError};

/// Below Linux's ephemeral range, from which any connection or listener may take a port that a test
/// needs again after a restart.
const FIRST: u16 = 20_000;
const COUNT: u16 = 10_000;
/// Some servers try the port after theirs. It has no common factor with [`COUNT`].
const STRIDE: u16 = 7;
/// Each takes a file descriptor, and `cargo test` runs all tests in one process.
const RESERVATIONS_MAX: usize = 256;

/// This process's latest ports. An abstract socket reserves each among all tests of this machine.
static RESERVED: Mutex<VecDeque<(u16, UnixDatagram)>> = Mutex::new(VecDeque::new());

/// `count` different ports of 127.0.0.1 on which nothing listens, and which no other test gets.
///
/// # Errors
/// No port is left.
pub fn free(count: usize) -> Result<Vec<u16>> {
    (0..count).map(|_| reserve()).collect()
}

fn reserve() -> Result<u16> {
    let mut reserved = RESERVED.lock().unwrap_or_else(PoisonError::into_inner);
    let own_start = std::process::id().wrapping_mul(211) % u32::from(COUNT);
    let own_start = u16::try_from(own_start).unwrap_or_default();
    let mut offset = reserved.back().map_or(own_start, |(port, _)| port - FIRST);
    for _ in 0..COUNT {
        offset = (offset + STRIDE) % COUNT;
        let port = FIRST + offset;
        let name = SocketAddr::from_abstract_name(format!("doyen-test-port-{port}"))?;
        if let Ok(reservation) = UnixDatagram::bind_addr(&name)
            && TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
        {
            if reserved.len() == RESERVATIONS_MAX {
                reserved.pop_front();
            }
            reserved.push_back((port, reservation));
            return Ok(port);
        }
    }
    bail!("no port from {FIRST} on is free")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    #[test]
    fn ports_are_distinct_and_free() {
        let ports = super::free(8).unwrap();
        assert_eq!(ports.iter().collect::<BTreeSet<_>>().len(), 8);
        for port in ports {
            assert!(std::net::TcpListener::bind(("127.0.0.1", port)).is_ok());
        }
    }
}
