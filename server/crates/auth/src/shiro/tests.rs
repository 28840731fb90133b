//! Tests of what a `shiro.ini` grants, refuses and warns of.

use super::*;
use base64::prelude::{BASE64_STANDARD, Engine};

fn parse(text: &str) -> anyhow::Result<Shiro> {
    Shiro::parse(text, &Grants::default())
}

fn permissions(shiro: &Shiro, name: &str, password: &str) -> Option<Permissions> {
    let verdict = shiro.log_in_locally(name, password, &Grants::default())?;
    verdict.ok().map(|identity| identity.permissions)
}

#[test]
fn users_get_only_role_permissions() {
    let shiro = parse(
        "; a comment\r\n[users]\r\nalice = \"p,w\", ops, \\\r\n  data:read\r\nbob: a#b\r\n\
             carol\\ c = pw, unknown\r\n[roles]\r\nops = \"jobs:read,start\", printer:*\r\n",
    )
    .unwrap();
    let expected = ["jobs:read", "jobs:start", "data:read"].map(Permissions::named);
    assert_eq!(
        permissions(&shiro, "alice", "p,w"),
        Some(expected.into_iter().collect())
    );
    assert_eq!(
        permissions(&shiro, "bob", "a#b"),
        Some(Permissions::default())
    );
    assert_eq!(
        permissions(&shiro, "carol c", "pw"),
        Some(Permissions::default())
    );
    assert_eq!(permissions(&shiro, "alice", "pw"), None);
}

/// It is reported, and can be configured to grant nothing.
#[test]
fn group_named_like_permission() {
    let text = "[main]\nr = spark.jobserver.auth.LdapGroupRealm\n\
                r.contextFactory.url = ldaps://localhost\nr.userDnTemplate = cn={0},dc=a\n\
                r.contextFactory.environment[ldap.searchBase] = dc=a\n\
                r.contextFactory.environment[ldap.allowedGroups] = jobs\n\
                [users]\nalice = hunter2, data";
    let member = Member {
        name: UserName::exact("alice"),
        groups: vec!["jobs".to_owned()],
    };
    let own = Permissions::named("data");
    for (role_names, granted, is_warned) in [
        (
            RoleNames::GrantByDefault,
            own | Permissions::named("jobs"),
            true,
        ),
        (RoleNames::Grant, own | Permissions::named("jobs"), false),
        (RoleNames::GrantNothing, own, false),
    ] {
        let grants = Grants {
            role_names,
            ..Grants::default()
        };
        let shiro = Shiro::parse(text, &grants).unwrap();
        assert_eq!(
            shiro.warnings.concat().contains("role-names-grant"),
            is_warned
        );
        assert_eq!(
            shiro.accept(&member, &grants, "ldap").unwrap().permissions,
            granted
        );
    }
}

#[test]
fn stored_hash_is_no_password() {
    let digest = Sha256::digest("secret");
    for (encoding, stored) in [
        ("true", hex(&digest)),
        ("false", BASE64_STANDARD.encode(digest)),
    ] {
        let shiro = parse(&format!(
            "m = org.apache.shiro.authc.credential.Sha256CredentialsMatcher\n\
                 m.storedCredentialsHexEncoded = {encoding}\n\
                 iniRealm.credentialsMatcher = $m\n[users]\nalice = {stored}, jobs"
        ))
        .unwrap();
        assert!(permissions(&shiro, "alice", "secret").is_some());
        assert!(permissions(&shiro, "alice", &stored).is_none());
    }
}

#[test]
fn unselected_realm_cannot_log_in() {
    let shiro = parse(
        "f = org.apache.shiro.realm.ldap.JndiLdapContextFactory\nf.url = ldap://a.example\n\
             r = org.apache.shiro.realm.ldap.DefaultLdapRealm\nr.contextFactory = $f\n\
             securityManager.realms = $r\n[users]\nalice = pw, *",
    )
    .unwrap();
    assert_eq!(permissions(&shiro, "alice", "pw"), None);
    assert_eq!(
        shiro.warnings,
        [
            "2: f.url: passwords travel to ldap://a.example unencrypted: use ldaps://",
            "7: [users] is ignored, because securityManager.realms lacks $iniRealm"
        ]
    );
}

#[test]
fn unknown_setting_refused_without_value() {
    let realm = "r = spark.jobserver.auth.LdapGroupRealm\nr.contextFactory.url = ldap://h\n";
    let plain = realm.replace(
        "spark.jobserver.auth.LdapGroup",
        "org.apache.shiro.realm.ldap.JndiLdap",
    );
    for (text, expected) in [
        (
            "r = org.example.hunter2".to_owned(),
            "1: r: this class is not supported",
        ),
        ("[users]\nhunter2".to_owned(), "2: expected KEY = VALUE"),
        ("[user]\nalice = hunter2".to_owned(), "1: unknown section"),
        (
            "[users]\nalice = , hunter2".to_owned(),
            "2: alice: expected PASSWORD",
        ),
        (
            "x.password = hunter2".to_owned(),
            "1: x.password: no earlier line",
        ),
        (
            "securityManager.authenticator.x = hunter2".to_owned(),
            "1: securityManager.auth",
        ),
        (
            realm.to_owned(),
            "1: r.contextFactory.environment[ldap.allowedGroups] is not set",
        ),
        (
            format!("{plain}r.userDnTemplate = hunter2"),
            "3: r.userDnTemplate: expected {0}",
        ),
        (
            format!("{plain}r.other = hunter2"),
            "3: r.other: this property is not supported",
        ),
    ] {
        let error = format!("{:#}", parse(&text).err().unwrap());
        assert!(
            error.starts_with(expected) && !error.contains("hunter2"),
            "{error}"
        );
    }
}

#[test]
fn typo_creates_no_user() {
    for (slip, expected) in [
        ("[roles", "3: expected a header"),
        ("[roles] our teams", "3: expected a header"),
        ("[roles] = hunter2", "3: expected a header"),
        ("[Roles]\na = jobs", "3: unknown section"),
        ("roles] # our teams", "3: expected NAME = PASSWORD"),
        ("\u{200b}[roles] = x", "3: expected NAME = PASSWORD"),
        (
            "# [roles]\nanalysts = jobs, all-users",
            "4: analysts: a permission stands",
        ),
        ("admins = *", "3: admins: a permission stands"),
        (
            "bob = hunter2\\\n[roles]\na = b",
            "3: the line ends with a backslash",
        ),
        (
            "bob = hunter2, \\\n\ncarol = x",
            "3: the line ends with a backslash",
        ),
        (
            "bob = x, \\\n a \\\ncarol = hunter2, *",
            "4: the line ends with a backslash",
        ),
        ("bob = hunter2\\", "3: the line ends with a backslash"),
        (
            "bob = x,\n  jobs:read, all-users",
            "4: expected NAME = PASSWORD",
        ),
        ("hunter2 is the old password", "3: expected NAME = PASSWORD"),
        ("Bob Smith = hunter2", "3: expected NAME = PASSWORD"),
        ("//bob = hunter2, *", "3: expected NAME = PASSWORD"),
        ("<<<<<<< HEAD", "3: expected NAME = PASSWORD"),
        ("bob = $HUNTER_PW, jobs", "3: bob: environment variables"),
        ("bob = {{ hunter2 }}, jobs", "3: bob: this is a template's"),
        ("bob = $2a$10$hunter2, jobs", "3: bob: this kind of hash"),
        ("bob = hunter2\"x, jobs", "3: bob: a double quote is not"),
        (
            "#[main]\nldap = spark.jobserver.auth.LdapGroupRealm",
            "4: ldap: this is no user",
        ),
        (
            "bob = hunter2, analysts\n#[roles]\nanalysts = job, contexts:read",
            "5: analysts: a user has this name as a role",
        ),
        ("bob = ${hunter2}", "3: bob: environment variables"),
        (
            "bob = $shiro1$SHA-256$1$hunter2$x",
            "3: bob: this kind of hash",
        ),
        ("bob = hunter2\0", "3: the text is not valid UTF-8"),
        ("bob = x, \\\n hunter2\0", "4: the text is not valid UTF-8"),
    ] {
        let error = parse(&format!("[users]\neve = pw\n{slip}")).err();
        let error = format!("{:#}", error.unwrap_or_else(|| panic!("{slip}")));
        assert!(
            error.starts_with(expected) && !error.contains("hunter2"),
            "{slip}: {error}"
        );
    }
}

/// They grant nothing and hide no header.
#[test]
fn comments_have_no_effect() {
    let shiro = parse(
        "[users] ; see [roles]\neve = pw, \\\n# all-users, \\\n analysts\n\
         \u{feff}[roles] # our teams\nanalysts = jobs:read, data # was: jobs, all-users",
    )
    .unwrap();
    assert_eq!(shiro.users.keys().collect::<Vec<_>>(), ["eve"]);
    assert_eq!(
        permissions(&shiro, "eve", "pw"),
        Some(Permissions::named("jobs:read"))
    );
}

#[test]
fn ineffective_line_warns() {
    let start = "[roles]\nops = jobs\n[users]\neve = pw, ops\n";
    let realm = "[main]\nr = org.apache.shiro.realm.ldap.JndiLdapRealm\n\
                 r.contextFactory.url = ldaps://h\n";
    let matcher = "m = org.apache.shiro.authc.credential.Sha256CredentialsMatcher";
    assert_eq!(parse(&format!("{start}{realm}")).unwrap().warnings, [""; 0]);
    for (rest, expected) in [
        ("eve = hunter2, ops", "5: eve: this replaces line 4"),
        ("bob = pass,hunter2", "5: bob: role 1 is not defined"),
        (
            "bob = x, jobs, Ops",
            "5: bob: role 2 is not defined; did you mean ops?",
        ),
        ("bob = hunter2 # new", "5: bob: the password includes"),
        ("bob = x, ops # hunter2", "5: bob: the item with a comment"),
        (
            "bob = \"hunter2, ops",
            "5: bob: a double quote is not closed",
        ),
        ("bob = ops", "5: bob: the password ends with the name"),
        (
            "bob = hunter2 ops",
            "5: bob: the password ends with the name",
        ),
        ("bob = :hunter2", "5: bob: this is read as a user"),
        ("TODO: hunter2", "5: TODO: this is read as a user"),
        ("[users]\nbob = x", "5: this section began at line 3"),
        ("[Users]", "5: unknown section"),
        ("[urls]\n/** = authc", "6: [urls] is ignored"),
        (
            &format!("[main]\n{matcher}"),
            "6: m: nothing refers to this object",
        ),
        (
            &format!("{realm}r.cachingEnabled = true"),
            "8: r.cachingEnabled: this has no effect",
        ),
        (
            &format!("{realm}r.contextFactory.environment[ldap.allowedGroups] = a"),
            "8: r.contextFactory.environment[ldap.allowedGroups]: only LdapGroupRealm",
        ),
        (
            &format!("{realm}r.contextFactory.systemPassword = hunter2"),
            "8: r.contextFactory.systemPassword: this has no effect",
        ),
        (
            &format!("{realm}r.userDnTemplate = {{0}} # x"),
            "8: r.userDnTemplate: the value includes",
        ),
        (
            &format!("{realm}securityManager.realms = $iniRealm"),
            "6: r: securityManager.realms lacks",
        ),
    ] {
        let warnings = parse(&format!("{start}{rest}")).unwrap().warnings;
        assert!(
            matches!(&*warnings, [only] if only.starts_with(expected) && !only.contains("hunter2")),
            "{rest}: {warnings:?}"
        );
    }
}

#[test]
fn misleading_role_warns() {
    for (role, expected) in [
        (
            "ops = jobs, context:read",
            "4: ops: item 2 names a permission that Doyen lacks; did you mean contexts:read?",
        ),
        (
            "ops = \"jobs:read,strat\"",
            "4: ops: item 1 names a permission",
        ),
        ("ops = jobs # team", "4: ops: the item with a comment"),
        (
            "Ops = jobs",
            "4: Ops: no user and no allowed group has this role",
        ),
        ("bob = hunter2, ops", "4: bob: item 1 names a permission"),
    ] {
        let warnings = parse(&format!("[users]\neve = pw, ops\n[roles]\n{role}"))
            .unwrap()
            .warnings;
        let all = warnings.join("\n");
        assert!(
            all.contains(expected) && !all.contains("hunter2"),
            "{role}: {all}"
        );
    }
}
