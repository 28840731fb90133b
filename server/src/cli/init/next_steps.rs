//! The commands that an operator runs after `doyen init`. They are the indented lines.

use super::args::InitArgs;
use super::site::{Host, Site};

const PROXY: &str =
    "For a proxy, set doyen.console-url and doyen.access.trusted-proxies in common/site.conf.";

/// `dir` is the site's folder, quoted for a shell.
pub(super) fn after_creation(site: &Site, dir: &str) -> String {
    format!(
        "Wrote the site to {dir}. Back it up, and keep its ca.key off the servers.\n\n\
         Each host needs Doyen's package, Java and Spark. Open the ports {} and 8095 to\n\
         clients, and {} and 15100-15199 between the hosts. Then start the servers:\n\n{}\n\n\
         Use them as the administrator, whose token lasts 90 days:\n\n  \
         . {dir}/client.env\n  doyen members --retry-for 60s",
        site.http_port,
        site.cluster_port,
        start(&site.hosts, dir)
    )
}

pub(super) fn after_addition(host: &Host, others: &[Host], dir: &str) -> String {
    format!(
        "Added {host}. Start its server:\n\n{}\n\n{}",
        start(std::slice::from_ref(host), dir),
        new_list(others, dir)
    )
}

pub(super) fn after_removal(host: &Host, others: &[Host], dir: &str) -> String {
    format!(
        "Removed {host}. If it still runs, move its contexts away, stop its server, and\n\
         delete its secrets:\n\n  \
         . {dir}/client.env\n  \
         host={host}\n  \
         doyen drain $host --timeout 30m &&\n    \
         ssh root@$host systemctl disable --now doyen@site &&\n    \
         ssh root@$host rm -r /etc/doyen/site &&\n    \
         doyen drain $host --undo\n\n{}",
        new_list(others, dir)
    )
}

fn new_list(hosts: &[Host], dir: &str) -> String {
    format!(
        "Give the other hosts the new list of servers:\n\n{}\n\n\
         Then run `systemctl restart doyen@site` on one of them at a time.",
        for_each(hosts, &copy(&format!("{dir}/common/servers.conf"), hosts))
    )
}

pub(super) fn after_renewal(hosts: &[Host], dir: &str) -> String {
    let files = format!("{dir}/hosts/$host/host.key {dir}/hosts/$host/host.crt");
    format!(
        "Copy the new certificates. Servers use them without a restart:\n\n{}",
        for_each(hosts, &copy(&files, hosts))
    )
}

pub(super) fn after_naming(hosts: &[Host], dir: &str) -> String {
    format!(
        "Copy the new files:\n\n{}\n\n\
         Then run `systemctl restart doyen@site` on one host at a time.\n{PROXY}",
        for_each(hosts, &copy(&format!("{dir}/hosts/$host/*"), hosts))
    )
}

/// What the flags leave to the operator, apart from the stores.
pub(super) fn notes(site: &Site, args: &InitArgs) -> Vec<&'static str> {
    let unlimited = "A name has no DNS domain, so the site's authority can sign any name. Give \
                     full names if browsers are to trust it.";
    let yarn = "YARN needs Environment=HADOOP_CONF_DIR=… in `systemctl edit doyen@site`.";
    let notes = [
        site.domains(&args.domain).is_none().then_some(unlimited),
        (!site.public_names.is_empty()).then_some(PROXY),
        (args.master == "yarn").then_some(yarn),
    ];
    notes.into_iter().flatten().collect()
}

fn start(hosts: &[Host], dir: &str) -> String {
    let copy = copy(&format!("{dir}/common/* {dir}/hosts/$host/*"), hosts);
    for_each(
        hosts,
        &format!(
            "ssh root@$host install -d -m 700 /etc/doyen/site &&\n    {copy} &&\n    \
             ssh root@$host sh /etc/doyen/site/start.sh"
        ),
    )
}

fn copy(files: &str, hosts: &[Host]) -> String {
    match hosts.iter().any(Host::is_ipv6) {
        true => format!("scp -p {files} \"root@[$host]:/etc/doyen/site/\""),
        false => format!("scp -p {files} root@$host:/etc/doyen/site/"),
    }
}

/// The loop stops at a failure, whose cause is then the last output.
fn for_each(hosts: &[Host], commands: &str) -> String {
    let hosts: Vec<_> = hosts.iter().map(Host::as_str).collect();
    format!(
        "  for host in {}; do\n    {commands} || break\n  done",
        hosts.join(" ")
    )
}
