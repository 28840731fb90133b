//! `doyen init`: writes the files of a secured site, and later changes its hosts or renews certificates.

mod args;
mod authority;
mod draft;
mod next_steps;
mod site;
mod stores;

pub(super) use args::{EXAMPLES, InitArgs};

use anyhow::{Context as _, anyhow, bail, ensure};
use args::{Change, FolderArgs};
use authority::Authority;
use doyen_auth::tokens::{self, Entry};
use doyen_config::{Configuration, Input, Scope};
use doyen_support::exit::{self, Failure};
use doyen_support::net::tls::expiry::Expiry;
use doyen_support::net::tls::flaw::Flaw;
use doyen_support::net::tls::self_check;
use doyen_support::net::tls::source::{Identity, Trust};
use doyen_support::{named_file, text};
use draft::Draft;
use serde_json::json;
use site::{Host, Site};
use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;
use stores::Stores;
use time::OffsetDateTime;

const MANIFEST: &str = "site.json";
const CA_KEY: &str = "ca.key";
const CA_CERTIFICATE: &str = "common/ca.crt";
const TOKEN_LIFETIME: time::Duration = time::Duration::days(90);

pub(super) fn run(args: &InitArgs) -> ExitCode {
    let done = match &args.change {
        None => create(args),
        Some(Change::AddHost { host, folder }) => add_host(host, folder),
        Some(Change::RemoveHost { host, dir }) => remove_host(host, dir),
        Some(Change::Renew {
            hosts,
            public_name,
            folder,
        }) => renew(hosts, public_name.as_ref(), folder),
    };
    match done {
        Ok(next_steps) => {
            text::line(&next_steps);
            ExitCode::from(exit::STOPPED)
        }
        Err(error) if error.is::<Usage>() => text::fail(exit::USAGE, &error),
        Err(error) => text::fail(exit::FAILED, &format!("{error:#}")),
    }
}

/// The arguments cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{0:#}")]
struct Usage(anyhow::Error);

fn create(args: &InitArgs) -> anyhow::Result<String> {
    let dir = &args.folder.dir;
    if dir.symlink_metadata().is_ok() {
        bail!(Usage(anyhow!(
            "{} exists, and nothing is overwritten: name a new folder with --dir, or use \
             `doyen init add-host` or `doyen init renew`",
            dir.display()
        )));
    }
    let stores = Stores::of(&args.stores).map_err(Usage)?;
    let mut site = Site {
        hosts: Vec::new(),
        public_names: args.public_name.clone(),
        http_port: args.http_port,
        cluster_port: args.cluster_port,
        has_shared_stores: stores.is_shared,
    };
    args.hosts
        .iter()
        .try_for_each(|host| site.add(host))
        .map_err(Usage)?;
    let site_conf = format!(
        "{}spark.master = {}\nspark.context-settings.python.executable = {}\n\n# The stores.\n{}\n",
        include_str!("site.conf"),
        json!(args.master),
        json!(args.python),
        stores.lines.join("\n")
    );
    let target = std::path::absolute(dir)?;
    let parent = target.parent().unwrap_or(&target);
    check_settings(Draft::within(parent)?, &site, &site_conf)?;

    let mut draft = Draft::within(parent)?;
    draft.write("common/site.conf", &site_conf)?;
    draft.write("common/start.sh", include_str!("start.sh"))?;
    for (name, text) in &stores.files {
        draft.write(&format!("common/{name}"), text)?;
    }
    write_token(&mut draft)?;
    let domains = site.domains(&args.domain).unwrap_or_default();
    let authority = Authority::generate(domains, &site.networks(&args.network))?;
    draft.write(CA_KEY, &authority.key)?;
    draft.write(CA_CERTIFICATE, &authority.certificate)?;
    let root = draft.path().to_owned();
    for host in &site.hosts {
        draft.write(&format!("hosts/{host}/host.conf"), &site.host_conf(host))?;
        write_certificate(&mut draft, &root, &site, host, args.folder.valid_for)?;
    }
    write_host_lists(&mut draft, dir, &site, &site)?;
    draft.create(&target)?;
    for note in [stores.notes, next_steps::notes(&site, args)].concat() {
        text::error(&format!("doyen: {note}"));
    }
    Ok(next_steps::after_creation(&site, &quoted(dir)))
}

fn add_host(host: &Host, folder: &FolderArgs) -> anyhow::Result<String> {
    let dir = &folder.dir;
    let (_lock, mut site) = open(dir).map_err(Usage)?;
    let before = site.clone();
    site.add(host).map_err(Usage)?;
    let mut draft = Draft::within(dir)?;
    draft.write(&format!("hosts/{host}/host.conf"), &site.host_conf(host))?;
    write_certificate(&mut draft, dir, &site, host, folder.valid_for)?;
    write_host_lists(&mut draft, dir, &before, &site)?;
    draft.merge(dir)?;
    Ok(next_steps::after_addition(
        host,
        &before.hosts,
        &quoted(dir),
    ))
}

fn remove_host(host: &Host, dir: &Path) -> anyhow::Result<String> {
    let (_lock, mut site) = open(dir).map_err(Usage)?;
    let before = site.clone();
    site.remove(host).map_err(Usage)?;
    let mut draft = Draft::within(dir)?;
    draft.remove(&format!("hosts/{host}"));
    write_host_lists(&mut draft, dir, &before, &site)?;
    draft.merge(dir)?;
    Ok(next_steps::after_removal(host, &site.hosts, &quoted(dir)))
}

fn renew(
    named: &[Host],
    public_name: Option<&Host>,
    folder: &FolderArgs,
) -> anyhow::Result<String> {
    let dir = &folder.dir;
    let (_lock, mut site) = open(dir).map_err(Usage)?;
    if let Some(host) = named.iter().find(|host| !site.hosts.contains(host)) {
        bail!(Usage(anyhow!(
            "the site has no host {host}; `doyen init add-host` adds one"
        )));
    }
    let mut hosts = site.hosts.clone();
    hosts.retain(|host| named.is_empty() || named.contains(host));
    let mut draft = Draft::within(dir)?;
    let before = site.clone();
    let new_name = public_name.filter(|name| !site.public_names.contains(name));
    site.public_names.extend(new_name.cloned());
    for host in &hosts {
        write_certificate(&mut draft, dir, &site, host, folder.valid_for)?;
    }
    if new_name.is_none() {
        draft.merge(dir)?;
        return Ok(next_steps::after_renewal(&hosts, &quoted(dir)));
    }
    for host in &hosts {
        let old = before.host_conf(host);
        let new = site.host_conf(host);
        draft.update(dir, &format!("hosts/{host}/host.conf"), &old, &new)?;
    }
    write_host_lists(&mut draft, dir, &before, &site)?;
    draft.merge(dir)?;
    Ok(next_steps::after_naming(&hosts, &quoted(dir)))
}

/// An existing site, with a lock against a second command.
fn open(dir: &Path) -> anyhow::Result<(File, Site)> {
    let file = dir.join(MANIFEST);
    let read = || -> anyhow::Result<_> {
        let lock = File::open(dir)?;
        lock.lock()?;
        Ok((lock, serde_json::from_str(&named_file::read_text(&file)?)?))
    };
    read().map_err(|error| {
        anyhow!(
            "cannot read {}: {error}; --dir names a folder that `doyen init` wrote",
            file.display()
        )
    })
}

/// Reads the settings as the first server will, but for its files.
fn check_settings(mut scratch: Draft, site: &Site, site_conf: &str) -> anyhow::Result<()> {
    let first = site.hosts.first().context("--hosts is empty")?;
    scratch.write("servers.conf", &site.servers_conf())?;
    scratch.write("host.conf", &site.host_conf(first))?;
    let file = scratch.write("site.conf", site_conf)?;
    let (_, report) = Configuration::inspect(
        Input::File(Some(&file)),
        &[],
        BTreeMap::new(),
        Scope::Nothing,
    );
    if let Some(mut problem) = report.errors.into_iter().next() {
        problem.place = None;
        bail!(Usage(anyhow!(
            "no server would start with these flags: {problem}"
        )));
    }
    Ok(())
}

fn write_token(draft: &mut Draft) -> anyhow::Result<()> {
    let (token, mut entry) = Entry::generate("admin", &["*".to_owned()])?;
    entry.expires = tokens::timestamp(OffsetDateTime::now_utc() + TOKEN_LIFETIME);
    draft.write("admin.token", &format!("{token}\n"))?;
    draft.write("common/tokens", "")?;
    tokens::add(&draft.write("common/first-token", "")?, &entry)
}

/// Issues it with the authority in `root`, and checks it as the host's peers will.
fn write_certificate(
    draft: &mut Draft,
    root: &Path,
    site: &Site,
    host: &Host,
    lifetime: Duration,
) -> anyhow::Result<()> {
    let key_file = root.join(CA_KEY);
    let unusable = || format!("cannot use the authority's key {}", key_file.display());
    let key = named_file::read_text(&key_file).with_context(unusable)?;
    let authority = Authority::of_key(&key).with_context(unusable)?;
    let until = OffsetDateTime::now_utc().replace_nanosecond(0)? + lifetime;
    let issued = authority.issue(&site.names(host), until)?;
    let identity = Identity::Pem {
        key: draft.write(&format!("hosts/{host}/host.key"), &issued.key)?,
        certificate: draft.write(&format!("hosts/{host}/host.crt"), &issued.certificate)?,
    };
    let trust = Trust::Pem(root.join(CA_CERTIFICATE));
    if let Some(flaw) = self_check::of_member(&identity, &trust, host.as_str())?.first() {
        ensure!(
            *flaw != Flaw::ExcludedName,
            "the site's authority cannot sign a name in that domain or network: use one that \
             `openssl x509 -text -in {}` lists as permitted, or change the authority as the \
             manual's page on TLS says",
            quoted(&root.join(CA_CERTIFICATE))
        );
        bail!(
            "the new certificate {flaw}: restore the {CA_KEY} and {CA_CERTIFICATE} that `doyen init` wrote"
        );
    }
    let expiry =
        Expiry::open(identity, Some(trust)).map_err(|Failure { message, .. }| anyhow!(message))?;
    let end = expiry.get().unwrap_or(until);
    ensure!(
        end >= until,
        "the site's authority is valid only until {}: shorten --valid-for, or change the authority \
         as the manual's page on TLS says",
        end.date()
    );
    Ok(())
}

/// The manifest comes last, so that an interrupted command can be repeated.
fn write_host_lists(
    draft: &mut Draft,
    dir: &Path,
    before: &Site,
    site: &Site,
) -> anyhow::Result<()> {
    let old = before.servers_conf();
    let new = site.servers_conf();
    draft.update(dir, "common/servers.conf", &old, &new)?;
    let folder = quoted(&std::path::absolute(dir)?);
    let old = before.client_env(&folder);
    let new = site.client_env(&folder);
    draft.update(dir, "client.env", &old, &new)?;
    draft.write(MANIFEST, &(serde_json::to_string_pretty(site)? + "\n"))?;
    Ok(())
}

fn quoted(path: &Path) -> String {
    doyen_jobs::description::shell_word(&path.to_string_lossy())
}
