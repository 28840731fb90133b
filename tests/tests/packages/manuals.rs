//! Completions in a real bash, and man pages.

use super::{built, output, refusal};
use doyen_tests::program::find_doyen;
use std::fs;
use std::path::Path;
use std::process::Command;

/// What bash offers for the last word of a line.
fn completions(program: &Path, line: &str) -> Vec<String> {
    const SCRIPT: &str = r#"
        source <("$0" completions bash)
        COMP_WORDS=("$@") COMP_CWORD=$(($# - 1))
        function=$(complete -p "$1" | sed 's/.*-F \([^ ]*\).*/\1/')
        "$function" "$1" "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"
        printf '%s\n' "${COMPREPLY[@]}""#;
    let mut bash = Command::new("bash");
    bash.args(["-c", SCRIPT]).arg(program).args(line.split(' '));
    output(&mut bash).lines().map(str::to_owned).collect()
}

#[test]
fn bash_completes_public_commands() {
    let doyen = find_doyen();
    let sim = built("doyen-sim");
    assert_eq!(completions(doyen, "doyen k"), ["kill"]);
    assert_eq!(completions(doyen, "doyen contexts cr"), ["create"]);
    assert_eq!(completions(doyen, "doyen config check --al"), ["--all"]);
    assert_eq!(completions(&sim, "doyen-sim shr"), ["shrink"]);
    assert_eq!(completions(&sim, "doyen-sim corpus ch"), ["check"]);
    assert_eq!(completions(&sim, "doyen-sim run --sui"), ["--suite"]);
    let error = refusal(Command::new(doyen).args(["completions", "csh"]));
    assert!(error.contains("bash") && error.contains("zsh"), "{error}");
}

#[needs(Jdk)]
#[test]
fn each_command_has_a_page() {
    let folder = tempfile::tempdir().unwrap();
    let pages = folder.path().join("man1");
    for program in [find_doyen(), &built("doyen-sim")] {
        output(Command::new(program).arg("man-pages").arg(&pages));
        let below_a_file = pages.join("doyen.1/man1");
        let error = refusal(Command::new(program).arg("man-pages").arg(below_a_file));
        assert!(error.contains("doyen.1/man1"), "{error}");
    }
    for (page, part) in [
        ("doyen.1", "doyen\\-server(1)"),
        ("doyen-contexts-create.1", "\\-\\-engine"),
        ("doyen-sim.1", "doyen\\-sim\\-shrink(1)"),
        ("doyen-sim-completions.1", "fish"),
    ] {
        let text = fs::read_to_string(pages.join(page)).unwrap();
        assert!(text.contains(part), "{page}: {text}");
        assert!(text.contains(".SH EXAMPLES\n.nf\n"), "{page}: {text}");
    }
    for internal in ["doyen-keeper.1", "doyen-sim-digests.1"] {
        assert!(!pages.join(internal).exists(), "{internal}");
    }
}
