//! Files that are no whole backup, wrong places, and folders of another user.

use super::support::{doyen, empty_site, golden, output, run};
use doyen_tests::cluster::Cluster;
use doyen_tests::program::find_doyen;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

/// `nobody` and `nogroup`.
const OTHER: u32 = 65_534;

#[tokio::test]
async fn incomplete_file_writes_nothing() {
    let site = empty_site(1, "");
    let whole = fs::read(golden()).unwrap();
    let mut damaged = whole.clone();
    damaged[whole.len() - 6] ^= 1;
    let mut cases = vec![
        (&damaged[..], "is damaged"),
        (b"", "is empty"),
        (b"doyen-backup 2\n", "has backup format 2"),
        (b"doyen.store = postgres\n", "is not a backup"),
        (b"SQLite format 3\0", "is not a backup"),
    ];
    let lengths = [1, 9, whole.len() / 3, whole.len() - 9, whole.len() - 1];
    cases.extend(lengths.map(|length| (&whole[..length], "is cut short")));
    let file = site.path().join("bad.backup");
    for (content, reason) in cases {
        fs::write(&file, content).unwrap();
        doyen(&site, "restore", &file, &[])
            .await
            .assert(1, &["bad.backup", reason]);
        assert!(!site.data_dir().exists(), "{reason}");
    }
    doyen(&site, "backup", &file, &["--verify"])
        .await
        .assert(1, &["is cut short"]);
    let mut piped = site.doyen("restore");
    piped.arg("-").stdin(Stdio::piped());
    run(piped).await.assert(2, &["not a pipe"]);
}

#[tokio::test]
async fn unusable_site_or_target() {
    let site = empty_site(1, "");
    let file = site.path().join("a.backup");
    let config = &site.server(0).config;
    doyen(&site, "backup", &file, &[])
        .await
        .assert(1, &["cannot find the site's data"]);
    assert!(!site.data_dir().exists() && !file.exists());

    doyen(&site, "restore", &golden(), &[]).await.assert(0, &[]);
    doyen(&site, "backup", config, &[])
        .await
        .assert(2, &["exists", "--force"]);
    doyen(&site, "backup", site.path(), &["--force"])
        .await
        .assert(2, &["not a regular file"]);
    let mut full = site.doyen("backup");
    full.arg("-")
        .stdout(File::options().write(true).open("/dev/full").unwrap());
    run(full).await.assert(1, &["No space left"]);
    let mut streamed = site.doyen("backup");
    streamed.arg("-");
    fs::write(&file, output(streamed).await.stdout).unwrap();
    doyen(&site, "backup", &file, &["--verify"])
        .await
        .assert(0, &["intact"]);

    let shards = fs::read_dir(site.data_dir().join("binaries")).unwrap();
    let objects = shards.flat_map(|shard| fs::read_dir(shard.unwrap().path()).unwrap());
    for object in objects.map(Result::unwrap) {
        match object.file_name().to_str().unwrap() {
            name if name.contains("-data-") => fs::remove_file(object.path()).unwrap(),
            name if !name.starts_with("log-") => fs::write(object.path(), "rot").unwrap(),
            _ => {}
        }
    }
    let problems = [
        "which the binary store lacks",
        "is damaged in the binary store",
    ];
    doyen(&site, "backup", &file, &["--force"])
        .await
        .assert(3, &problems);
    doyen(&site, "backup", &file, &["--verify"])
        .await
        .assert(3, &problems);
}

#[needs(Root)]
#[tokio::test]
async fn foreign_data_folder_is_refused() {
    let site = empty_site(1, "");
    let data = site.data_dir();
    let file = site.path().join("a.backup");
    fs::create_dir(&data).unwrap();
    chown(&data, Some(OTHER), Some(OTHER)).unwrap();
    let remedy = ["belongs to the user nobody", "sudo -u nobody doyen"];
    doyen(&site, "restore", &golden(), &[])
        .await
        .assert(1, &remedy);
    assert_eq!(fs::read_dir(&data).unwrap().count(), 0);
    fs::create_dir(data.join("store")).unwrap();
    chown(data.join("store"), Some(OTHER), Some(OTHER)).unwrap();
    doyen(&site, "backup", &file, &[]).await.assert(1, &remedy);
    fs::remove_dir(data.join("store")).unwrap();

    chown(&data, Some(0), Some(0)).unwrap();
    doyen(&site, "restore", &golden(), &[]).await.assert(0, &[]);
    for words in [
        &["server"][..],
        &["backup", "b.backup"],
        &["restore", "a.backup"],
    ] {
        let refused = run(as_other_user(&site, words)).await;
        refused.assert(1, &["belongs to the user root", "chown -R nobody"]);
    }
}

/// The program may lie where that user cannot look, so it is linked or copied into the site.
fn as_other_user(site: &Cluster, words: &[&str]) -> Command {
    let program = site.path().join("doyen");
    if !program.exists() && fs::hard_link(find_doyen(), &program).is_err() {
        // By another process: a child that this one forks meanwhile would keep the file busy.
        let copied = Command::new("cp").arg(find_doyen()).arg(&program).status();
        assert!(copied.unwrap().success());
    }
    fs::set_permissions(site.path(), Permissions::from_mode(0o755)).unwrap();
    let mut command = Command::new(program);
    command
        .args(words)
        .arg("--config")
        .arg(&site.server(0).config);
    command.current_dir(site.path()).uid(OTHER).gid(OTHER);
    command
}
