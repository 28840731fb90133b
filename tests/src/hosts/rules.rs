//! What happens to packets between hosts, and the rules of `nft` for that.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::net::Ipv4Addr;

/// What happens to packets from one host to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// They arrive.
    Open,
    /// They are dropped without a response.
    Cut,
    /// This percentage is dropped.
    Lossy(u8),
    /// The receiver's firewall resets connections and refuses new ones, as if the program were dead.
    Refusing,
}

/// What happens from one address to another, where that is not [`Way::Open`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Ways(BTreeMap<(Ipv4Addr, Ipv4Addr), Way>);

impl Ways {
    pub(super) fn set(&mut self, from: Ipv4Addr, to: Ipv4Addr, way: Way) {
        if way == Way::Open || from == to {
            self.0.remove(&(from, to));
        } else {
            self.0.insert((from, to), way);
        }
    }

    /// The switch's rules, which replace the previous ones.
    pub(super) fn at_switch(&self, table: &str) -> String {
        let rules = self.0.iter().filter_map(|((from, to), way)| {
            let action = match way {
                Way::Open | Way::Refusing => return None,
                Way::Cut => "drop".to_owned(),
                Way::Lossy(percent) => format!("numgen random mod 100 < {percent} drop"),
            };
            Some(format!("ip saddr {from} ip daddr {to} {action}"))
        });
        chain("bridge", table, "prerouting", rules)
    }

    /// What a host's own firewall does: a bridge cannot refuse on every kernel.
    pub(super) fn at_host(&self, host: Ipv4Addr) -> String {
        let refused = self.0.iter();
        let refused = refused.filter(|((_, to), way)| *to == host && **way == Way::Refusing);
        let rules = refused.map(|((from, _), _)| {
            format!("ip saddr {from} meta l4proto tcp reject with tcp reset")
        });
        chain("inet", "refusing", "input", rules)
    }
}

/// One chain in a table of its own. The first line makes the table, so that the second finds one.
fn chain(family: &str, table: &str, hook: &str, rules: impl Iterator<Item = String>) -> String {
    let mut text = format!(
        "table {family} {table}\ndelete table {family} {table}\ntable {family} {table} {{\n  \
         chain ways {{\n    type filter hook {hook} priority 0\n"
    );
    for rule in rules {
        let _ = writeln!(text, "    {rule}");
    }
    text.push_str("  }\n}\n");
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_for_each_way() {
        let [a, b] = [1, 2].map(|index| Ipv4Addr::new(198, 18, 1, index));
        let mut ways = Ways::default();
        assert!(!ways.at_switch("t").contains("saddr"));
        ways.set(a, b, Way::Cut);
        ways.set(b, a, Way::Lossy(30));
        ways.set(a, a, Way::Cut);
        assert_eq!(
            ways.at_switch("t"),
            "table bridge t\ndelete table bridge t\ntable bridge t {\n  chain ways {\n    \
             type filter hook prerouting priority 0\n    \
             ip saddr 198.18.1.1 ip daddr 198.18.1.2 drop\n    \
             ip saddr 198.18.1.2 ip daddr 198.18.1.1 numgen random mod 100 < 30 drop\n  }\n}\n"
        );
        ways.set(a, b, Way::Refusing);
        ways.set(b, a, Way::Open);
        assert!(!ways.at_switch("t").contains("saddr"));
        assert!(!ways.at_host(a).contains("reject"));
        assert!(
            ways.at_host(b)
                .contains("ip saddr 198.18.1.1 meta l4proto tcp reject")
        );
    }
}
