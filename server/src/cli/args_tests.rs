//! What the command line takes.

use super::*;
use clap::CommandFactory;
use doyen_core::identity::{Address, Incarnation};
use std::time::Duration;

#[test]
fn the_command_line_is_well_formed() {
    Cli::command().debug_assert();
}

#[test]
fn driver_arguments_are_parsed() {
    let words = [
        "doyen",
        "driver",
        "--config",
        "s.conf",
        "--data-dir",
        "/d",
        "--context",
        "c",
        "--intent",
        "3",
        "--cluster",
        "k",
        "--incarnation",
        "00000000000000ff",
        "--server",
        "127.0.0.1:2552",
        "--server",
        "127.0.0.1:2553",
    ];
    let Verb::Driver(args) = Cli::try_parse_from(words).unwrap().verb else {
        panic!("no driver");
    };
    assert_eq!(args.incarnation, Incarnation(255));
    assert_eq!(
        args.servers,
        [
            Address::new("127.0.0.1", 2552),
            Address::new("127.0.0.1", 2553)
        ]
    );
    assert_eq!(args.config.config, Some(PathBuf::from("s.conf")));
}

#[test]
fn a_keeper_gets_its_arguments_untouched() {
    let words = [
        "doyen", "keeper", "--help", "-x", "--", "python3", "-c", "1",
    ];
    let Verb::Keeper(args) = Cli::try_parse_from(words).unwrap().verb else {
        panic!("no keeper");
    };
    let rest: Vec<_> = args.rest.iter().filter_map(|word| word.to_str()).collect();
    assert_eq!(rest, ["--help", "-x", "--", "python3", "-c", "1"]);
}

#[test]
fn store_idle_timeout_has_two_names() {
    for flag in ["--idle-timeout", "--idle-exit"] {
        let words = ["doyen", "store", "--data-dir", "/d", flag, "5s"];
        let Verb::Store(args) = Cli::try_parse_from(words).unwrap().verb else {
            panic!("no store");
        };
        assert_eq!(args.idle_exit, Duration::from_secs(5));
    }
}

#[test]
fn wrong_usage_exits_with_2() {
    for words in [
        &["doyen", "serve"][..],
        &["doyen", "server", "--set", "x"],
        &["doyen", "store", "--data-dir", "/d", "--idle-exit", "soon"],
        &["doyen", "driver"],
    ] {
        assert_eq!(
            Cli::try_parse_from(words).unwrap_err().exit_code(),
            2,
            "{words:?}"
        );
    }
    for words in [
        &["doyen", "--help"][..],
        &["doyen", "--version"],
        &["doyen", "server", "-h"],
    ] {
        assert_eq!(
            Cli::try_parse_from(words).unwrap_err().exit_code(),
            0,
            "{words:?}"
        );
    }
}

#[test]
fn examples_fit_80_columns() {
    for text in [
        EXAMPLES,
        SERVER_EXAMPLES,
        crate::cli::dev::EXAMPLES,
        CHECK_EXAMPLES,
        MEMBERS_EXAMPLES,
        LEAVE_EXAMPLES,
        DRIVER_EXAMPLES,
        STORE_EXAMPLES,
        CONFIG_EXAMPLES,
        KEYS_EXAMPLES,
        VERSION_EXAMPLES,
    ] {
        for line in text.lines() {
            assert!(line.chars().count() <= 80, "{line}");
        }
    }
}
