//! The tarball and the Debian package, built from the debug programs.

use super::{built, output, refusal};
use doyen_tests::fixtures::{CONTEXT, Fixture, drivers, prepare_process_context, stop_clean};
use doyen_tests::needs::Need;
use doyen_tests::program::{find_doyen, root};
use doyen_tests::services::spark;
use doyen_tests::{cli, ports};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// What an operator needs, below the prefix of either package.
const EXPECTED: [&str; 19] = [
    "bin/doyen",
    "bin/doyen-sim",
    "share/bash-completion/completions/doyen",
    "share/doc/doyen/README",
    "share/doc/doyen/manual/operations/install.md",
    "share/doyen/deploy/doyen.conf",
    "share/doyen/deploy/doyen.monitrc",
    "share/doyen/deploy/grafana-dashboard.json",
    "share/doyen/deploy/haproxy-connect.cfg",
    "share/doyen/deploy/haproxy.cfg",
    "share/doyen/deploy/nginx.conf",
    "share/doyen/deploy/prometheus-rules.yml",
    "share/doyen/jvm/config-1.4.1.jar",
    "share/doyen/jvm/scalactic_2.12-3.1.4.jar",
    "share/doyen/jvm/scalactic_2.13-3.1.4.jar",
    "share/doyen/python-client/pyproject.toml",
    "share/fish/vendor_completions.d/doyen-sim.fish",
    "share/man/man1/doyen-server.1.gz",
    "share/man/man1/doyen-sim.1.gz",
];
/// New mount and PID namespaces: what a script mounts stays private, and what it starts ends with it.
const ISOLATED: [&str; 5] = ["--mount", "--pid", "--fork", "--kill-child", "--mount-proc"];

struct Packages {
    folder: TempDir,
}

impl Packages {
    fn build() -> Self {
        Self::build_with(&[])
    }

    fn build_with(options: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        symlink(find_doyen(), folder.path().join("doyen")).unwrap();
        symlink(built("doyen-sim"), folder.path().join("doyen-sim")).unwrap();
        let mut xtask = Command::new(built("doyen-tasks"));
        xtask
            .args(["package", "--fast"])
            .args(options)
            .arg("--programs");
        output(xtask.arg(folder.path()).arg("--out").arg(folder.path()));
        Self { folder }
    }

    fn file(&self, ending: &str) -> PathBuf {
        let files = fs::read_dir(self.folder.path()).unwrap();
        let mut files = files.map(|entry| entry.unwrap().path());
        let is_it = |file: &PathBuf| file.to_string_lossy().ends_with(ending);
        files.find(is_it).unwrap()
    }

    /// Unpacks both; returns their prefixes.
    fn unpack(&self) -> [PathBuf; 2] {
        let [tar, deb] = ["tar", "deb"].map(|name| self.folder.path().join(name));
        fs::create_dir(&tar).unwrap();
        let mut command = Command::new("tar");
        command.args(["--strip-components=1", "-xzf"]);
        output(command.arg(self.file(".tar.gz")).current_dir(&tar));
        let mut command = Command::new("dpkg-deb");
        output(command.arg("-R").arg(self.file(".deb")).arg(&deb));
        [tar, deb.join("usr")]
    }
}

#[track_caller]
fn assert_holds(file: &Path, parts: &[&str]) {
    let text = fs::read_to_string(file).unwrap();
    for part in parts {
        assert!(text.contains(part), "no `{part}` in {}", file.display());
    }
}

/// What the package's Markdown links to, includes or names in `docs/deploy`, and the package lacks.
fn missing_references(prefix: &Path) -> Vec<String> {
    let mut find = Command::new("find");
    let pages = output(find.arg(prefix.join("share/doc")).args(["-name", "*.md"]));
    let is_in_path = |c: char| c.is_alphanumeric() || "./-_@".contains(c);
    let mut missing = Vec::new();
    for page in pages.lines().map(Path::new) {
        let text = fs::read_to_string(page).unwrap();
        for (mark, folder) in [
            ("](", page.with_file_name("")),
            ("{{#include ", page.with_file_name("")),
            ("docs/deploy/", prefix.join("share/doyen/deploy")),
        ] {
            for rest in text.split(mark).skip(1) {
                let path = rest.split(|c| !is_in_path(c)).next().unwrap();
                if !rest.starts_with("http") && !folder.join(path).exists() {
                    missing.push(format!("{}: {mark}{path}", page.display()));
                }
            }
        }
    }
    missing
}

#[needs(Dpkg, Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn packages_are_complete_and_upgrade() {
    let packages = Packages::build();
    let folder = packages.folder.path();
    let mut sums = Command::new("sha256sum");
    let checked = output(sums.args(["--check", "SHA256SUMS"]).current_dir(folder));
    assert_eq!(checked.lines().count(), 2, "{checked}");
    let [tar, usr] = packages.unpack();
    for prefix in [&tar, &usr] {
        let is_missing = |path: &&str| !prefix.join(path).is_file();
        assert_eq!(EXPECTED.into_iter().find(is_missing), None);
        assert_eq!(missing_references(prefix), [""; 0]);
        let notices = prefix.join("share/doc/doyen/THIRD-PARTY-NOTICES");
        assert_holds(&notices, &["\ntokio v1", "Permission is hereby granted"]);
    }
    assert_holds(&tar.join("share/doc/doyen/LICENSE"), &["Apache License"]);
    for (path, parts) in [
        ("DEBIAN/control", ["Package: doyen\n", " libc6 (>= "]),
        ("DEBIAN/conffiles", ["/etc/", "needrestart"]),
        (
            "lib/systemd/system/doyen@.service",
            ["ExecStart=/usr/bin/doyen ", "KillMode=process"],
        ),
        (
            "usr/share/doyen/deploy/doyen.monitrc",
            [" /usr/bin/doyen ", "port 8090"],
        ),
    ] {
        assert_holds(&usr.with_file_name(path), &parts);
    }

    let prefix = folder.join("installed");
    let install = |prefix: &Path| {
        let mut command = Command::new(tar.join("install.sh"));
        command.args(["--files-only", "--prefix"]).arg(prefix);
        command
    };
    assert!(refusal(&mut install(&folder.join("a b"))).contains("--prefix needs"));
    output(&mut install(&prefix));
    let doyen = prefix.join("bin/doyen");
    let start = format!("ExecStart={} server", doyen.display());
    assert_holds(&prefix.join("lib/systemd/system/doyen@.service"), &[&start]);
    let cluster = Fixture::servers_of(&doyen, 1).start().await;
    let api = cluster.api(0);
    prepare_process_context(&api).await.unwrap();
    let driver = drivers(&cluster)[0];
    output(&mut install(&prefix));
    let running = fs::read_link(format!("/proc/{driver}/exe")).unwrap();
    assert!(running.to_string_lossy().ends_with("(deleted)"));
    api.create_process_context("later").await.unwrap();
    for context in [CONTEXT, "later"] {
        let result = api.run_job(context, "quick", "quick", &Value::Null).await;
        assert_eq!(result.unwrap(), json!({"ok": true}));
    }
    assert!(drivers(&cluster).contains(&driver));
    stop_clean(cluster, &[CONTEXT, "later"]).await;
}

#[test]
fn example_keys_are_known() {
    let example = fs::read_to_string(root().join("docs/deploy/doyen.conf")).unwrap();
    let keys = output(&mut cli::doyen("config keys --json"));
    let is_setting = |line: &&str| line.starts_with(|c: char| c.is_ascii_lowercase());
    let settings = example.lines().map(|line| line.trim_start_matches('#'));
    for setting in settings.filter(is_setting) {
        let (key, _) = setting.split_once(" = ").unwrap();
        assert!(keys.contains(&format!("\"{key}\"")), "{setting}");
    }
}

/// `unshare` with these further flags, running a script of this folder.
fn isolated(flags: &[&str], script: &str) -> Command {
    let script = fs::read_to_string(root().join("tests/tests/packages").join(script));
    let mut command = Command::new("unshare");
    command.args(flags).args(ISOLATED);
    command
        .args(["sh", "-c", &script.unwrap(), "sh"])
        .env_clear();
    for name in ["PATH", "JAVA_HOME"] {
        command.envs(std::env::var_os(name).map(|value| (name, value)));
    }
    let ports = ports::free(2).unwrap();
    command.env("HTTP_PORT", ports[0].to_string());
    command.env("CLUSTER_PORT", ports[1].to_string());
    command.current_dir("/");
    command
}

#[needs(Heavy, Spark, Dpkg, UserNamespaces)]
#[test]
fn packages_run_jobs_without_repository() {
    let python = Need::Spark.python();
    let packages = Packages::build();
    for prefix in packages.unpack() {
        let mut session = isolated(&["--map-root-user"], "spark-jobs.sh");
        let home = tempfile::tempdir().unwrap();
        session.env("HOME", home.path()).arg(prefix).arg(root());
        // The interpreter itself: its virtual environment may be inside the repository.
        let interpreter = fs::canonicalize(&python).unwrap();
        output(session.arg(spark::home(&python).unwrap()).arg(interpreter));
        for result in ["scala.json", "python.json"] {
            let counts = fs::read(home.path().join(result)).unwrap();
            let counts: Value = serde_json::from_slice(&counts).unwrap();
            assert_eq!(counts, json!({"to": 2, "be": 2, "or": 1, "not": 1}));
        }
    }
}

#[needs(Heavy, Spark)]
#[test]
fn package_for_one_spark() {
    let home = spark::home(&Need::Spark.python()).unwrap();
    let packages = Packages::build_with(&["--format=tar", "--spark-home", home.to_str().unwrap()]);
    let files = output(
        Command::new("tar")
            .arg("-tzf")
            .arg(packages.file(".tar.gz")),
    );
    assert!(files.contains("/doyen-jvm_2.12-3.5"), "{files}");
    assert!(!files.contains("classes.jsa"), "{files}");
}

#[needs(Heavy, Dpkg, Mounts)]
#[test]
fn dpkg_keeps_contexts_and_data() {
    // Only root may create these namespaces.
    let mut session = isolated(&[], "dpkg.sh");
    let packages = Packages::build();
    let overlay = tempfile::tempdir().unwrap();
    let printed = output(session.arg(packages.file(".deb")).arg(overlay.path()));
    assert!(printed.ends_with("all steps passed\n"), "{printed}");
}
