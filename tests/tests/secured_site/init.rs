//! The files that `doyen init` writes. No host and no store is contacted.

use super::doyen;
use doyen_tests::certificates::Authority;
use doyen_tests::running::run;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

const POSTGRES: &str = "--store postgres://doyen@db/doyen --store-password-file password";

fn folder() -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("password"), "sesame\n").unwrap();
    let keys = "[default]\naws_access_key_id = a\naws_secret_access_key = sesame\n";
    fs::write(folder.path().join("keys"), keys).unwrap();
    Authority::new(folder.path(), "db").unwrap();
    folder
}

fn contents(folder: &Path) -> BTreeMap<PathBuf, String> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(contents(&path));
        } else {
            found.insert(path.clone(), fs::read_to_string(path).unwrap());
        }
    }
    found
}

/// The report of `config check` on the files that a host gets, which must be all that they name.
fn report(site: &Path, host: &str) -> Value {
    let etc = tempfile::tempdir().unwrap();
    let own = contents(&site.join("hosts").join(host));
    for (path, text) in contents(&site.join("common")).into_iter().chain(own) {
        fs::write(etc.path().join(path.file_name().unwrap()), text).unwrap();
    }
    let settings = fs::read_to_string(etc.path().join("site.conf")).unwrap();
    for named in settings.split("/etc/doyen/site/").skip(1) {
        let name = named.split(['"', '&']).next().unwrap();
        assert!(etc.path().join(name).is_file(), "{name}");
    }
    let line = "config check --json --skip-host-checks --config site.conf";
    serde_json::from_str(&doyen(etc.path(), line, 0)).unwrap()
}

#[test]
fn every_store_gives_private_files() {
    let s3 = "--binaries s3://jobs/prod --s3-credentials-file keys";
    let zookeeper = "--store zookeeper://z1:2181,z2:2181/site";
    for (hosts, flags, expected) in [
        ("localhost", "--http-port 443".to_owned(), "embedded"),
        ("a", s3.to_owned(), "s3://jobs/prod"),
        ("a,b", POSTGRES.to_owned(), "sslmode=require"),
        (
            "a,b",
            format!("{POSTGRES} --store-ca-file db.crt {s3}"),
            "sslmode=verify-full",
        ),
        (
            "fd00::1,fd00::2",
            format!("{POSTGRES} --public-name jobs"),
            "https://jobs:8090",
        ),
        (
            "10.0.0.1,10.0.0.2",
            format!("{zookeeper} --binaries /mnt/doyen"),
            "zookeeper-login",
        ),
        (
            "a,b",
            format!("{zookeeper} --store-ca-file db.crt --binaries hdfs://nn/doyen --master yarn"),
            "hdfs://nn/doyen",
        ),
    ] {
        let folder = folder();
        let site = folder.path().join("site");
        let authority = folder.path().join("db.crt");
        let certificate = fs::read_to_string(&authority).unwrap();
        let key = ["BEGIN", "END"].map(|word| format!("-----{word} PRIVATE KEY-----\n"));
        fs::write(authority, key.join("AAAA\n") + &certificate).unwrap();
        let said = doyen(folder.path(), &format!("init --hosts {hosts} {flags}"), 0);
        assert!(
            !said.contains("sesame") && !said.contains("doyen_"),
            "{said}"
        );
        let report = report(&site, hosts.rsplit(',').next().unwrap());
        assert_eq!(
            [&report["unknown"], &report["notes"]],
            [&json!([]); 2],
            "{flags}"
        );
        let files = contents(&site);
        if flags.contains("--store-ca-file") {
            assert_eq!(files[&site.join("common/store-ca.crt")], certificate);
        }
        assert!(
            files.values().any(|text| text.contains(expected)),
            "{flags}"
        );
        for path in files.keys().chain([&site]) {
            let is_public = path.extension().is_some_and(|ending| ending == "crt");
            let of_others = path.metadata().unwrap().mode() % 0o100;
            assert!(is_public || of_others == 0, "{path:?}");
        }
    }
}

#[test]
fn a_refused_command_changes_nothing() {
    let folder = folder();
    let folder = folder.path();
    doyen(folder, "init --hosts a.example.org --dir one", 0);
    doyen(folder, "init --hosts a --dir mixed", 0);
    fs::copy(folder.join("one/ca.key"), folder.join("mixed/ca.key")).unwrap();
    let before = contents(folder);
    let with_password = POSTGRES.replace("doyen@", "doyen:sesame@");
    for (flags, code, words) in [
        ("--hosts a --dir one", 2, "nothing is overwritten"),
        ("--hosts ../a", 2, "DNS name"),
        ("--hosts a:2552", 2, "without a scheme or a port"),
        ("--hosts a,A", 2, "already has"),
        ("--hosts a,b", 2, "shared stores"),
        ("--hosts a,b --store zookeeper://z:2181", 2, "--binaries"),
        (&format!("--hosts a,localhost {POSTGRES}"), 2, "loopback"),
        (
            "--hosts a --store mysql://u:sesame@db",
            2,
            "expected embedded",
        ),
        (
            "--hosts a --store postgres://u@db/d",
            2,
            "--store-password-file",
        ),
        (&format!("--hosts a {with_password}"), 2, "password"),
        (
            &format!("--hosts a {POSTGRES} --store-ca-file keys"),
            2,
            "BEGIN CERTIFICATE",
        ),
        (
            "--hosts a --binaries s3://jobs/a",
            2,
            "--s3-credentials-file",
        ),
        ("--hosts a --http-port 8095", 2, "no server would start"),
        ("--hosts a --valid-for 900d", 2, "800d"),
        ("add-host b --dir one", 2, "shared stores"),
        ("renew b --dir one", 2, "has no host b"),
        (
            "renew --dir one --public-name bank.example",
            1,
            "cannot sign a name in that domain",
        ),
        ("renew --dir one --public-name 192.0.2.1", 1, "or network"),
        ("--hosts a --network 10.1/16", 2, "10.1.0.0/16"),
        ("remove-host b --dir one", 2, "only a.example.org"),
        ("remove-host A.example.org --dir one", 2, "only host"),
        ("remove-host a", 2, "--dir names"),
        ("renew", 2, "--dir names"),
        ("renew --dir mixed", 1, "restore the ca.key"),
    ] {
        let said = doyen(folder, &format!("init {flags}"), code);
        assert!(
            said.contains(words) && !said.contains("sesame"),
            "{flags}: {said}"
        );
        assert!(contents(folder) == before, "{flags}");
    }
}

#[test]
fn later_commands_keep_edits() {
    let folder = folder();
    let folder = folder.path();
    let site = folder.join("site");
    doyen(folder, &format!("init --hosts a {POSTGRES}"), 0);
    let read = |name: &str| fs::read_to_string(site.join(name)).unwrap();
    let edited = [
        "hosts/a/host.conf",
        "common/servers.conf",
        "common/site.conf",
        "client.env",
    ];
    for name in edited {
        let text = read(name).replace("host-names = [", "host-names = [own, ");
        fs::write(site.join(name), text + "# mine\n").unwrap();
    }
    let [killed, active] =
        ["killed", "active"].map(|name| site.join(format!(".doyen-init-{name}")));
    for draft in [&killed, &active] {
        fs::create_dir_all(draft.join("hosts")).unwrap();
    }
    let lock = fs::File::open(&active).unwrap();
    lock.lock().unwrap();
    doyen(folder, "init add-host b", 0);
    assert!(!killed.exists() && active.exists());
    let said = doyen(folder, "init renew --public-name jobs", 0);
    assert!(said.contains("old/2/hosts/a/host.conf"), "{said}");
    assert!(said.contains("into it: doyen.host-names"), "{said}");
    for name in edited {
        assert!(read(name).ends_with("# mine\n"), "{name}");
    }
    let host = read("hosts/a/host.conf");
    assert!(host.contains("[own, ") && host.contains("https://jobs"));
}

#[needs(OpenSsl)]
#[test]
fn replaced_files_are_kept() {
    let folder = folder();
    let folder = folder.path();
    let site = folder.join("site");
    doyen(
        folder,
        &format!("init --hosts a.example.org,10.0.0.2 --domain c {POSTGRES}"),
        0,
    );
    let steps: [(&str, &[&str]); 2] = [
        (
            "init add-host c",
            &["client.env", "common/servers.conf", "site.json"],
        ),
        ("init renew c", &["hosts/c/host.crt", "hosts/c/host.key"]),
    ];
    for (number, (line, replaced)) in (1..).zip(steps) {
        let before = contents(&site);
        doyen(folder, line, 0);
        let after = contents(&site);
        for (path, text) in before {
            let name = path.strip_prefix(&site).unwrap().to_str().unwrap();
            let is_replaced = after[&path] != text;
            assert_eq!(is_replaced, replaced.contains(&name), "{line}: {name}");
            assert!(!is_replaced || after[&site.join(format!("old/{number}/{name}"))] == text);
        }
    }
    doyen(folder, "init renew --public-name jobs.example.org", 0);
    let report = report(&site, "10.0.0.2").to_string();
    assert!(
        report.contains("c:2552") && report.contains("https://jobs.example.org"),
        "{report}"
    );
    let openssl = |line: &str| {
        run(Command::new("openssl")
            .args(line.split(' '))
            .current_dir(&site))
        .unwrap()
    };
    for purpose in ["sslserver -verify_hostname jobs.example.org", "sslclient"] {
        openssl(&format!(
            "verify -x509_strict -CAfile common/ca.crt -purpose {purpose} hosts/c/host.crt"
        ));
    }
    openssl("x509 -in common/ca.crt -signkey ca.key -days 30 -out short.crt");
    fs::rename(site.join("short.crt"), site.join("common/ca.crt")).unwrap();
    assert!(doyen(folder, "init renew", 1).contains("shorten --valid-for"));
}

#[test]
fn removed_host_stays_removed() {
    let folder = folder();
    let folder = folder.path();
    let site = folder.join("site");
    doyen(
        folder,
        &format!("init --hosts first,by-hand,kept {POSTGRES}"),
        0,
    );
    let key = fs::read(site.join("hosts/first/host.key")).unwrap();
    let said = doyen(folder, "init remove-host first", 0);
    assert!(said.contains("for host in by-hand kept;"), "{said}");
    assert_eq!(
        fs::read(site.join("old/1/hosts/first/host.key")).unwrap(),
        key
    );

    fs::remove_dir_all(site.join("hosts/by-hand")).unwrap();
    let servers = site.join("common/servers.conf");
    let edited = fs::read_to_string(&servers).unwrap();
    fs::write(&servers, edited.replace("\"by-hand:2552\",", "")).unwrap();
    for line in ["remove-host by-hand", "renew", "add-host new"] {
        let said = doyen(folder, &format!("init {line}"), 0);
        assert!(!said.contains("Merge"), "{line}: {said}");
    }
    let current = contents(&site).into_iter();
    for (path, text) in current.filter(|(path, _)| !path.starts_with(site.join("old"))) {
        let all = format!("{}\n{text}", path.display());
        for gone in ["first:", "/first/", "\"first\"", "by-hand"] {
            assert!(!all.contains(gone), "{all}");
        }
    }

    doyen(folder, "init add-host first", 0);
    assert_ne!(fs::read(site.join("hosts/first/host.key")).unwrap(), key);
    let seeds = r#"["kept:2552","new:2552","first:2552"]"#;
    assert!(fs::read_to_string(&servers).unwrap().contains(seeds));
    assert_eq!(report(&site, "first")["unknown"], json!([]));
}
