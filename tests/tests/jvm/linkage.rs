//! The job API has the binary shape of spark-jobserver's.

use super::support::Spark;
use doyen_tests::running::run;
use doyen_tests::services::java_program;
use std::collections::BTreeSet;
use std::process::Command;

#[needs(Spark, Jdk)]
#[test]
fn compiled_jobs_find_every_member() {
    let spark = Spark::three();
    let mut types: Vec<(Vec<&str>, BTreeSet<String>)> = Vec::new();
    for line in include_str!("linkage.txt").lines() {
        match line.strip_prefix("  ") {
            Some(member) => drop(types.last_mut().unwrap().1.insert(member.to_owned())),
            None if line.is_empty() || line.starts_with('#') => {}
            None => types.push((line.split(' ').collect(), BTreeSet::new())),
        }
    }
    let mut javap = Command::new(java_program().with_file_name("javap"));
    javap.args(["-p", "-s", "-cp", spark.job_api.class_path()]);
    javap.args(
        types
            .iter()
            .map(|(words, _)| format!("spark.jobserver.{}", words[1])),
    );
    let printed = run(&mut javap).unwrap();
    let classes: Vec<&str> = printed.split("Compiled from").skip(1).collect();
    assert_eq!(classes.len(), types.len());
    for ((words, expected), class) in types.iter().zip(classes) {
        let lines: Vec<&str> = class
            .lines()
            .skip(1)
            .filter(|line| !line.is_empty())
            .collect();
        let title = format!("{} spark.jobserver.{}", words[0], words[1]);
        assert!(
            lines[0].starts_with("public") && lines[0].contains(&title),
            "{}",
            lines[0]
        );
        let found: BTreeSet<String> = lines[1..].as_chunks::<2>().0.iter().map(member).collect();
        let missing: Vec<_> = expected.difference(&found).collect();
        assert!(
            missing.is_empty(),
            "{title} lacks {missing:#?} in {found:#?}"
        );
        assert!(
            !words.contains(&"exactly") || found == *expected,
            "{title}: {found:#?}"
        );
    }
}

/// From a declaration and its descriptor, which has the types that the JVM links by.
fn member(lines: &[&str; 2]) -> String {
    let declaration = lines[0].trim().trim_end_matches(';');
    let before = declaration.split('(').next().unwrap();
    let name = before.rsplit([' ', '.']).next().unwrap();
    let kinds = ["private ", "static ", "abstract ", "default "];
    let kind = kinds
        .into_iter()
        .find(|kind| before.contains(kind))
        .unwrap_or("");
    let descriptor = lines[1].trim().strip_prefix("descriptor: ").unwrap();
    let Some((arguments, result)) = descriptor[1..].split_once(')') else {
        return format!("{kind}{} {name}", types(descriptor)[0]);
    };
    let is_constructor = before.split(' ').count() == 2;
    let result = if is_constructor {
        String::new()
    } else {
        format!("{} ", types(result)[0])
    };
    format!("{kind}{result}{name}({})", types(arguments).join(", "))
}

fn types(mut descriptor: &str) -> Vec<&str> {
    let mut found = Vec::new();
    while let Some(first) = descriptor.chars().next() {
        let (name, rest) = match first {
            'L' => descriptor.split_once(';').unwrap(),
            'Z' => ("boolean", &descriptor[1..]),
            'I' => ("int", &descriptor[1..]),
            'J' => ("long", &descriptor[1..]),
            'V' => ("void", &descriptor[1..]),
            _ => descriptor.split_at(1),
        };
        found.push(name.rsplit('/').next().unwrap());
        descriptor = rest;
    }
    found
}
