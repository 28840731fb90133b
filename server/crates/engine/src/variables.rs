//! The server's variables that its configuration names, on their way to a driver.
//!
//! They are not passed in the environment, because every process of the same user could read that,
//! including jobs of other contexts. They are in a memory file that is the driver's standard input,
//! which the driver empties after reading.

use crate::target::TargetPolicy;
use doyen_core::records::cluster::Secret;
use doyen_runtime::dial::SITE_NAMES;
use doyen_runtime::own_name;
use rustix::fs::{MemfdFlags, memfd_create};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, IsTerminal, Read, Seek, Write};
use std::os::fd::AsFd;

/// Among the variables of a driver that reaches the stores through servers.
const ATTEMPT_SECRET: &str = "doyen.attempt-secret";
const ADDRESSES: &str = "doyen.known-addresses";
/// Among the variables of a driver that has more rights than its jobs.
const TARGET_POLICY: &str = "doyen.target-policy";

/// Adds the addresses of the site's hosts: one slow look-up would use up the time of a launch (E10).
pub(super) fn add_addresses(variables: &mut BTreeMap<String, String>) {
    let mut known = SITE_NAMES.known();
    // The driver may run on another host.
    known.retain(|host, (_, found)| !own_name::is_on_loopback(host, found));
    if !known.is_empty() {
        variables.insert(ADDRESSES.to_owned(), serde_json::json!(known).to_string());
    }
}

/// Adds the server's policy, since a driver lacks parts of the configuration and its reloads.
pub(super) fn add_policy(variables: &mut BTreeMap<String, String>, of_server: &TargetPolicy) {
    if let Some(policy) = of_server.for_drivers() {
        variables.insert(
            TARGET_POLICY.to_owned(),
            serde_json::json!(policy).to_string(),
        );
    }
}

/// Removes that policy.
#[doc(hidden)]
pub fn take_policy(variables: &mut BTreeMap<String, String>) -> Option<TargetPolicy> {
    serde_json::from_str(&variables.remove(TARGET_POLICY)?).ok()
}

/// Adds the secret of an attempt to its driver's variables.
pub(super) fn add_secret(variables: &mut BTreeMap<String, String>, secret: Secret) {
    variables.insert(ATTEMPT_SECRET.to_owned(), secret.0);
}

/// Removes that secret; `None` for a driver with direct access.
#[doc(hidden)]
pub fn take_secret(variables: &mut BTreeMap<String, String>) -> Option<Secret> {
    variables.remove(ATTEMPT_SECRET).map(Secret)
}

/// The file that becomes the standard input of a driver.
pub(super) fn give(variables: &BTreeMap<String, String>) -> io::Result<File> {
    let make = |flags| memfd_create("variables", flags);
    // Some kernels demand the flag, old ones do not know it.
    let memory = make(MemfdFlags::CLOEXEC | MemfdFlags::NOEXEC_SEAL)
        .or_else(|_| make(MemfdFlags::CLOEXEC))?;
    let mut memory = File::from(memory);
    memory.write_all(&serde_json::to_vec(variables)?)?;
    memory.rewind()?;
    Ok(memory)
}

/// The variables that the server gave to this driver; none for one that was started by hand. The
/// addresses that came with it go to the resolver.
///
/// # Errors
/// Standard input cannot be read, or is something else.
pub fn take() -> io::Result<BTreeMap<String, String>> {
    let input = io::stdin();
    if input.is_terminal() {
        return Ok(BTreeMap::new());
    }
    let mut variables = read(File::from(input.as_fd().try_clone_to_owned()?))?;
    if let Some(known) = variables.remove(ADDRESSES) {
        SITE_NAMES.adopt(serde_json::from_str(&known).unwrap_or_default());
    }
    Ok(variables)
}

fn read(mut input: File) -> io::Result<BTreeMap<String, String>> {
    let mut text = String::new();
    input.read_to_string(&mut text)?;
    if text.is_empty() {
        return Ok(BTreeMap::new());
    }
    // Otherwise a process that reopens the file could read them again. Anything but a file is
    // already empty.
    let _ = input.set_len(0);
    Ok(serde_json::from_str(&text)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_are_taken_once() {
        let variables = BTreeMap::from([("SECRET".to_owned(), "a \"b\"\n".to_owned())]);
        let given = give(&variables).unwrap();
        let mut again = given.try_clone().unwrap();
        assert_eq!(read(given).unwrap(), variables);
        again.rewind().unwrap();
        assert_eq!(read(again).unwrap(), BTreeMap::new());
    }
}
