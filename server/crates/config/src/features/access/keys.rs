//! The keys of authentication, permissions and the audit log.

use crate::key::Effect::None as NoEffect;
use crate::key::Kind::{
    Any, Choice, Class, Duration, DurationOr, Name, Object, Path, Size, Switch, Text,
};
use crate::key::{KeyDoc, key, other};

pub(in crate::features) const KEYS: &[KeyDoc] = &[
    key(
        "doyen.token-file",
        Path,
        "",
        "File with the hashes of tokens, written by `doyen token`. Turns authentication on.",
    ),
    key(
        "doyen.access.stored-tokens",
        Switch,
        "off",
        "Accept the tokens in the metadata store, which `doyen token` changes through any server. \
         Turns authentication on.",
    ),
    key(
        "doyen.access.first-token-file",
        Path,
        "",
        "A token file whose tokens a server puts into a store that never had any. After that, its \
         content has no effect.",
    ),
    key(
        "doyen.access.stored-tokens-max-age",
        Duration,
        "5m",
        "How long stored tokens keep working at a server that cannot read the store. A token that \
         is revoked meanwhile works there too.",
    ),
    key(
        "access-control.provider",
        Class,
        "spark.jobserver.auth.AllowAllAccessControl",
        "What checks passwords: spark.jobserver.auth.ShiroAccessControl or \
         spark.jobserver.auth.KeycloakAccessControl. Either turns authentication on.",
    ),
    key(
        "access-control.auth-timeout",
        Duration,
        "10s",
        "A login that takes longer to check is answered with 503.",
    ),
    key(
        "access-control.shiro.config.path",
        Path,
        "",
        "The shiro.ini with users, roles and LDAP realms.",
    ),
    key(
        "access-control.shiro.use-as-proxy-user",
        Switch,
        "off",
        "Run each Spark context as the user who creates it, and give each user a namespace of \
         contexts. Works with every kind of login.",
    ),
    key(
        "access-control.keycloak.authServerUrl",
        Text,
        "",
        "Base URL of Keycloak, e.g. https://sso.example.org.",
    ),
    key(
        "access-control.keycloak.realmName",
        Text,
        "",
        "The Keycloak realm.",
    ),
    key(
        "access-control.keycloak.client",
        Text,
        "",
        "The Keycloak client. Its roles are the user's roles.",
    ),
    key(
        "access-control.keycloak.clientSecret",
        Text,
        "",
        "Secret of a confidential client. Prefer doyen.access.keycloak-secret-file.",
    ),
    other(
        "access-control.use-cache",
        NoEffect("use doyen.access.cache-ttl"),
    ),
    other(
        "access-control.akka.*",
        NoEffect("use doyen.access.cache-ttl"),
    ),
    other("shiro.*", NoEffect("use access-control.shiro")),
    key(
        "doyen.access.keycloak-secret-file",
        Path,
        "",
        "File with the secret of the Keycloak client. Drivers do not read it.",
    ),
    key(
        "doyen.access.oidc.issuer",
        Text,
        "",
        "Accept bearer tokens of this OpenID Connect issuer, spelled as in their iss claim. Turns \
         authentication on.",
    ),
    key(
        "doyen.access.oidc.audience",
        Text,
        "",
        "A token's aud claim must contain this. Required for OIDC.",
    ),
    key(
        "doyen.access.oidc.audience-claim",
        Choice(&["aud", "client_id", "scope"]),
        "aud",
        "The claim with the audience: aud, or for tokens without one, such as Cognito's, client_id or scope.",
    ),
    key(
        "doyen.access.oidc.required-claims",
        Object,
        "{}",
        "Claims that a token must have, each with a value or a list of alternatives, e.g. { hd = example.org }.",
    ),
    key(
        "doyen.access.oidc.user-claim",
        Name,
        "sub",
        "The claim with the user name. Choose one that users cannot change.",
    ),
    key(
        "doyen.access.oidc.roles-claim",
        Name,
        "roles",
        "The claim with the user's roles, e.g. groups or realm_access.roles. The claims scope and scp \
         are split at spaces.",
    ),
    key(
        "doyen.access.oidc.token-type",
        Text,
        "",
        "The typ that a token must have in its header or claims, which keeps ID tokens out: at+jwt, or \
         Bearer for Keycloak.",
    ),
    key(
        "doyen.access.oidc.clients",
        Any,
        "[]",
        "List of the clients whose tokens are accepted, by the claim azp, client_id, appid or cid. \
         Empty: any client.",
    ),
    key(
        "doyen.access.oidc.require-verified-email",
        Switch,
        "on",
        "With user-claim = email, a token must have email_verified. Turn it off only if users cannot \
         choose their address.",
    ),
    key(
        "doyen.access.signing-keys.refresh-interval",
        Duration,
        "4m",
        "How often the public keys of OIDC and Keycloak are fetched. A withdrawn key works until then.",
    ),
    key(
        "doyen.access.signing-keys.max-age",
        Duration,
        "24h",
        "While those keys cannot be fetched, the known ones are used up to this age.",
    ),
    key(
        "doyen.access.client-certificates",
        Switch,
        "off",
        "A verified client certificate logs in the user of its common name. Turns authentication on.",
    ),
    key(
        "doyen.access.spnego-keytab",
        Path,
        "",
        "Accept Kerberos tickets (SPNEGO) for the principals HTTP/HOST of this keytab. Turns \
         authentication on.",
    ),
    key(
        "doyen.access.spnego-ignore-case",
        Switch,
        "off",
        "Principals that differ only in case are one user, as in Active Directory.",
    ),
    key(
        "doyen.access.roles",
        Object,
        "{}",
        "Permissions by role, e.g. { analyst = [\"jobs\", \"contexts:read\"] }.",
    ),
    key(
        "doyen.access.role-names-grant",
        Switch,
        "on",
        "A role or group of OIDC, Keycloak or LDAP that is named like a permission grants it. Turn it off \
         if others can name groups.",
    ),
    key(
        "doyen.access.users",
        Object,
        "{}",
        "Roles and permissions by user name. Does not apply to tokens of the token file.",
    ),
    key(
        "doyen.access.default-roles",
        Any,
        "[]",
        "List of roles and permissions that every user has. Does not apply to tokens of the token file.",
    ),
    key(
        "doyen.access.uploads",
        Choice(&["shared", "protected", "private"]),
        "shared",
        "What users may do with the uploads of others. shared: use, replace and delete binaries. \
         protected: only use them. private: only what the owner has granted, also for the files of \
         applications and for data files in jobs.",
    ),
    key(
        "doyen.access.cache-ttl",
        DurationOr("off"),
        "30s",
        "How long a login that LDAP, Keycloak or OIDC accepted is reused, at most 1 hour. A disabled \
         user keeps access for this long.",
    ),
    key(
        "doyen.access.ca-file",
        Path,
        "",
        "PEM file with further authorities to trust for LDAP, Keycloak and OIDC.",
    ),
    key(
        "doyen.access.trusted-proxies",
        Any,
        "[]",
        "List of IP addresses or networks (10.42.0.0/16) of proxies whose X-Forwarded-For names the \
         client, for the audit log and the limit on failed logins.",
    ),
    key(
        "doyen.access.protect-metrics",
        Switch,
        "off",
        "Require a login with metrics:read for /metrics and /metricz.",
    ),
    key(
        "doyen.access.audit-log",
        Path,
        "",
        "The audit log. Unset: audit.log in the data directory if authentication is on, else none.",
    ),
    key(
        "doyen.access.audit-log-max-size",
        Size,
        "256m",
        "The audit log is rotated at this size, and three older files are kept. 0 leaves rotation to you.",
    ),
];
