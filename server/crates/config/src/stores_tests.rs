//! Which stores a configuration selects, and which of their settings are refused.

use super::*;
use crate::BinaryKind;
use doyen_metadata::zookeeper::{Login, Scheme};
use doyen_stores::binaries::hdfs::HdfsOptions;

#[test]
fn zookeeper_options_and_hidden_secrets() {
    let folder = tempfile::tempdir().unwrap();
    let login = folder.path().join("login");
    fs::write(&login, "doyen:hunter2").unwrap();
    let (settings, report) = good(&format!(
        "doyen {{ store = zookeeper, zookeeper {{ login-file = {}, login-scheme = sasl }} }}\n\
         spark.jobserver.zookeeperdao {{ connection-string = \"z1:2181,z2:2181/site\", dir = a\n\
         curator {{ sessionTimeoutMs = 6000, retries = 3 }} }}",
        login.display()
    ));
    let mut expected = ZooKeeperOptions::new("z1:2181,z2:2181/site", "a");
    expected.session_timeout = Duration::from_secs(6);
    expected.login = Some(Login::Password {
        scheme: Scheme::Sasl,
        file: login,
    });
    assert_eq!(settings.store, StoreKind::ZooKeeper(expected));
    let ignored = &report.without_effect[0].key;
    assert_eq!(ignored, "spark.jobserver.zookeeperdao.curator.retries");
    let said = format!("{settings:?} {report:?}");
    assert!(!said.contains("hunter2"), "{said}");
}

#[test]
fn bad_zookeeper_option_names_its_key() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("nonsense");
    fs::write(&file, "nonsense").unwrap();
    let file = file.display();
    let own = "doyen.store = zookeeper\ndoyen.zookeeper";
    for (lines, key, part) in [
        (
            "doyen.store = zookeeper\nspark.jobserver.zookeeperdao.connection-string = z1"
                .to_owned(),
            "spark.jobserver.zookeeperdao.connection-string",
            "`z1` has no port",
        ),
        (
            format!("{own}.session-timeout = 2 s"),
            "doyen.zookeeper.session-timeout",
            "2 s must exceed 2 s",
        ),
        #[cfg(not(feature = "kerberos"))]
        (
            format!("{own}.login-scheme = kerberos"),
            "doyen.zookeeper.login-scheme",
            "--features kerberos",
        ),
        (
            format!("{own}.login-file = login"),
            "doyen.zookeeper.login-file",
            "absolute path",
        ),
        (
            format!("{own}.login-file = /no/such/login"),
            "doyen.zookeeper.login-file",
            "cannot read /no/such/login",
        ),
        (
            format!("{own}.login-file = {file}"),
            "doyen.zookeeper.login-file",
            "user:password",
        ),
        (
            format!("{own}.tls.ca-file = {file}"),
            "doyen.zookeeper.tls.ca-file",
            "PEM",
        ),
        (
            format!("{own}.tls {{ certificate-file = {file}, key-file = {file} }}"),
            "doyen.zookeeper.tls.certificate-file",
            "doyen.zookeeper.tls.ca-file",
        ),
        (
            format!("{own}.tls {{ ca-file = /no/ca, key-file = {file} }}"),
            "doyen.zookeeper.tls.key-file",
            "set doyen.zookeeper.tls.certificate-file too",
        ),
    ] {
        let error = &inspected(&lines).1.errors[0];
        assert_eq!(error.key.as_deref(), Some(key), "{error}");
        assert!(error.message.contains(part), "{error}");
    }
}

#[test]
fn hdfs_options_follow_the_keys() {
    let class = "spark.jobserver.binarydao.class = spark.jobserver.io.HdfsBinaryObjectsDAO\n";
    let dir = "spark.jobserver.binarydao.dir = \"hdfs://nn:8020/a\"\ndoyen.hdfs";
    let keytab = tempfile::NamedTempFile::new().unwrap();
    let keytab = keytab.path();
    let shown = keytab.display();
    let (settings, _) = good(&format!(
        "{class}{dir} {{ kerberos-principal = \"a@B\", kerberos-keytab = {shown} }}"
    ));
    let mut expected = HdfsOptions::new("hdfs://nn:8020/a");
    expected.kerberos_principal = Some("a@B".to_owned());
    expected.kerberos_keytab = Some(keytab.to_owned());
    assert_eq!(settings.binaries, BinaryKind::Hdfs(expected));
    for (lines, key, part) in [
        (
            String::new(),
            "spark.jobserver.binarydao.dir",
            "nothing is set",
        ),
        (
            format!("{dir}.kerberos-keytab = {shown}"),
            "doyen.hdfs.kerberos-keytab",
            "set doyen.hdfs.kerberos-principal too",
        ),
        (
            format!("{dir} {{ kerberos-principal = a, kerberos-keytab = /no/key }}"),
            "doyen.hdfs.kerberos-keytab",
            "cannot read /no/key",
        ),
    ] {
        let error = &inspected(&format!("{class}{lines}")).1.errors[0];
        assert_eq!(error.key.as_deref(), Some(key), "{error}");
        assert!(error.message.contains(part), "{error}");
    }
}

#[test]
fn explicit_embedded_overrides_classes() {
    let text =
        include_str!("testdata/ha-snippets.conf").replace("10.0.0.12:2552", "10.0.0.11:2553");
    let (settings, report) = good(&format!("{text}\ndoyen.store = embedded"));
    assert_eq!(settings.store, StoreKind::Embedded);
    assert_eq!(settings.binaries, BinaryKind::Files);
    assert_eq!(report.notes.len(), 2);
    assert!(
        report.notes[0].contains("MetaDataZookeeperDAO is overridden by `doyen.store = embedded`")
    );
}

#[test]
fn unknown_store_name_is_refused() {
    for name in ["mysql", "postgresql", "ZooKeeper"] {
        let errors = inspected(&format!("doyen.store = {name}")).1.errors;
        let [error] = errors.as_slice() else {
            panic!("{name}: {errors:?}");
        };
        assert_eq!(error.key.as_deref(), Some("doyen.store"));
        let remedy = "expected one of embedded, zookeeper, postgres";
        assert!(error.message.contains(name), "{error}");
        assert!(error.message.contains(remedy), "{error}");
    }
}

const SQL_CLASSES: &str = "spark.jobserver { metadatadao.class = spark.jobserver.io.MetaDataSqlDAO
    binarydao.class = spark.jobserver.io.SqlBinaryObjectsDAO }\n";

/// The password is not shown.
#[test]
fn sql_classes_select_postgres() {
    let (settings, report) = good(&format!(
        "{SQL_CLASSES}spark.jobserver.sqldao.jdbc {{ user = sjs, password = hunter1\n\
         url = \"jdbc:postgresql://db/jobs?password=hunter2\" }}"
    ));
    let StoreKind::Postgres(options) = &settings.store else {
        panic!("{:?}", settings.store);
    };
    let expected = "postgres://sjs:hunter2@db/jobs".parse().unwrap();
    assert_eq!(options.config, expected);
    assert_eq!(settings.binaries, BinaryKind::Postgres(options.clone()));
    let shown = format!("{settings:?} {report:?}");
    assert!(!shown.contains("hunter"), "{shown}");
}

#[test]
fn h2_selects_embedded_others_are_refused() {
    let (settings, report) = good(SQL_CLASSES);
    assert_eq!(settings.store, StoreKind::Embedded);
    assert_eq!(settings.binaries, BinaryKind::Files);
    assert!(report.notes[0].contains("the embedded store in place of H2"));
    for (url, name) in [("mysql://db/j", "mysql"), ("h2:tcp://db/j", "an H2 server")] {
        let text = format!("{SQL_CLASSES}spark.jobserver.sqldao.jdbc.url = \"jdbc:{url}\"");
        let error = &inspected(&text).1.errors[0];
        assert!(error.message.contains(name), "{error}");
    }
}

#[test]
fn release_0_1_keeps_its_stores() {
    let url = "spark.jobserver.sqldao.jdbc.url = \"jdbc:postgresql://db/jobs\"";
    let (settings, report) = good(url);
    assert_eq!(settings.store, StoreKind::Embedded);
    assert!(report.notes[0].contains("MetaDataSqlDAO"));
    let (settings, _) = good("doyen { store = postgres, postgres.url = \"postgres://db/jobs\" }");
    assert_eq!(settings.binaries, BinaryKind::Files);
}

/// Reading a configuration creates no client, so nothing here makes a request.
#[test]
fn bad_s3_option_names_its_key() {
    let keys = tempfile::NamedTempFile::new().unwrap();
    fs::write(&keys, "aws_access_key_id = a\naws_secret_access_key = b").unwrap();
    let keys = keys.path().display();
    let bucket = "doyen.s3 { url = \"s3://jobs\", endpoint = \"http://127.0.0.1:1\" }\n";
    let whole = format!("{bucket}doyen.s3.credentials-file = {keys}\ndoyen.s3");
    for (text, key, part) in [
        (
            bucket.to_owned(),
            "credentials-file",
            "S3 needs credentials",
        ),
        (
            format!("{whole}.profile = prod"),
            "credentials-file",
            "under [prod]",
        ),
        (format!("{whole}.url = jobs"), "url", "s3://BUCKET"),
        (
            format!("{whole}.endpoint = \"localhost:1\""),
            "endpoint",
            "https://HOST",
        ),
        (format!("{whole}.region = \"a/b\""), "region", "eu-west-1"),
        (format!("{whole}.ca-file = {keys}"), "ca-file", "PEM"),
    ] {
        let error = &inspected(&text).1.errors[0];
        assert_eq!(error.key, Some(format!("doyen.s3.{key}")), "{error}");
        assert!(error.message.contains(part), "{error}");
    }
    let hadoop =
        "spark.jobserver.binarydao { class = HdfsBinaryObjectsDAO, dir = \"s3a://old/b\" }";
    let (settings, _) = good(&format!("{whole}.url = null\n{hadoop}"));
    let BinaryKind::S3(options) = settings.binaries else {
        panic!("{:?}", settings.binaries);
    };
    assert_eq!(options.location.to_string(), "s3://old/b");
}
