//! Programs of Debian's packages: the installed ones, else unpacked under `target/services/debian`,
//! which needs no root and starts nothing.

use crate::program::target;
use crate::running::run;
use anyhow::{Context, Result, anyhow};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Where programs of administrators lie, which `PATH` may lack.
const FOLDERS: [&str; 4] = ["/usr/sbin", "/sbin", "/usr/bin", "/bin"];

/// A program that can be run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tool {
    program: PathBuf,
    /// The folder of the libraries that were unpacked with it.
    libraries: Option<PathBuf>,
}

impl Tool {
    /// The program's file.
    #[must_use]
    pub fn program(&self) -> &Path {
        &self.program
    }

    /// The variables that it needs.
    #[must_use]
    pub fn environment(&self) -> Option<(&'static str, &Path)> {
        let libraries = self.libraries.as_deref()?;
        Some(("LD_LIBRARY_PATH", libraries))
    }

    /// A call of it.
    #[must_use]
    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.envs(self.environment());
        command
    }
}

/// The program of this name: the installed one, else from this package, which is fetched once.
/// `say` reports a fetch.
///
/// # Errors
/// It is not installed, and there is no `apt-get` or no network.
pub fn tool(package: &str, program: &str, say: &mut dyn FnMut(&str)) -> Result<Tool> {
    if let Some(program) = installed(program) {
        return Ok(Tool {
            program,
            libraries: None,
        });
    }
    let find = |root: &Path| {
        let mut places = FOLDERS.iter().map(|place| root.join(&place[1..]));
        places.find_map(|place| Some(place.join(program)).filter(|path| path.is_file()))
    };
    tool_below(package, program, &find, say)
}

/// The same of a program that lies in no folder of programs: `find` looks for it below `/`, or below
/// the folder that its package is unpacked in.
///
/// # Errors
/// As [`tool`].
pub fn tool_below(
    package: &str,
    program: &str,
    find: &dyn Fn(&Path) -> Option<PathBuf>,
    say: &mut dyn FnMut(&str),
) -> Result<Tool> {
    if let Some(program) = find(Path::new("/")) {
        return Ok(Tool {
            program,
            libraries: None,
        });
    }
    let folder = target().join("services/debian").join(package);
    if !folder.is_dir() {
        say(&format!("fetching {package} of Debian"));
        unpack(package, &folder).map_err(|error| {
            anyhow!(
                "`{program}` is not there and cannot be fetched: {error:#}; \
                 remedy: apt-get install {package}"
            )
        })?;
    }
    let program = find(&folder).with_context(|| {
        format!(
            "the package {package} holds no `{program}`; remedy: remove {} and try again",
            folder.display()
        )
    })?;
    let libraries = Some(libraries(&folder)?);
    Ok(Tool { program, libraries })
}

fn installed(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain(FOLDERS.iter().map(PathBuf::from));
    folders
        .map(|folder| folder.join(program))
        .find(|path| path.is_file())
}

/// `usr/lib/x86_64-linux-gnu`, or whatever the machine's is called.
fn libraries(folder: &Path) -> Result<PathBuf> {
    let all = folder.join("usr/lib");
    let found = fs::read_dir(&all).ok().and_then(|entries| {
        let mut paths = entries.flatten().map(|entry| entry.path());
        paths.find(|path| path.to_string_lossy().ends_with("-linux-gnu"))
    });
    Ok(found.unwrap_or(all))
}

/// Unpacks a package and those of its dependencies that the machine lacks.
fn unpack(package: &str, folder: &Path) -> Result<()> {
    let parent = folder.parent().unwrap_or(folder);
    fs::create_dir_all(parent)?;
    // Several may fetch at once: each into a folder of its own, and the first rename wins.
    let partial = tempfile::Builder::new()
        .prefix(".fetch-")
        .tempdir_in(parent)?;
    let wanted = ["install", "--simulate", "--no-install-recommends", package];
    let lists = parent.join(".lists");
    let lists_option = format!("-oDir::State::Lists={}", lists.display());
    let mut options = vec!["-oDir::Cache::pkgcache=", "-oDir::Cache::srcpkgcache="];
    let plan = apt(&wanted, partial.path()).or_else(|_| {
        // An image may come without the lists of packages. A private copy needs no root.
        options.push(&lists_option);
        fs::create_dir_all(lists.join("partial"))?;
        let lock = fs::File::create(parent.join(".lock"))?;
        lock.lock()?;
        apt(&[&options[..], &["update"]].concat(), partial.path())?;
        apt(&[&options[..], &wanted].concat(), partial.path())
    })?;
    let mut download = [&options[..], &["download"]].concat();
    download.extend(to_install(&plan));
    apt(&download, partial.path())?;
    let root = partial.path().join("root");
    for entry in fs::read_dir(partial.path())? {
        let file = entry?.path();
        if file.extension().is_some_and(|end| end == "deb") {
            let mut dpkg = Command::new("dpkg");
            run(dpkg.arg("-x").arg(&file).arg(&root))?;
        }
    }
    match fs::rename(&root, folder) {
        Err(_) if folder.is_dir() => Ok(()),
        renamed => Ok(renamed?),
    }
}

/// The names in lines like `Inst liblua5.3-0 (5.3.6-2 Debian:12 [amd64])`.
fn to_install(plan: &str) -> impl Iterator<Item = &str> {
    let lines = plan.lines().filter_map(|line| line.strip_prefix("Inst "));
    lines.filter_map(|rest| rest.split(' ').next())
}

/// Runs `apt-get` in a folder, and returns its output.
///
/// # Errors
/// It is missing or fails; the error has its last output.
pub fn apt(arguments: &[&str], folder: &Path) -> Result<String> {
    let mut command = Command::new("apt-get");
    command
        .arg("-qq")
        .args(arguments)
        .current_dir(folder)
        .env("DEBIAN_FRONTEND", "noninteractive");
    run(&mut command)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn installed_tool_is_reused() {
        let tool = tool("dash", "sh", &mut |_| ()).unwrap();
        assert_eq!(tool.environment(), None);
        assert!(
            tool.command()
                .args(["-c", "true"])
                .status()
                .unwrap()
                .success()
        );
    }

    #[test]
    fn apt_plan_names_missing_packages() {
        let plan = "NOTE: This is only a simulation!\n\
                    Inst liblua5.3-0 (5.3.6-2 Debian:12.15/oldstable [amd64])\n\
                    Inst haproxy (2.6.12-1 Debian:12.15/oldstable [amd64])\n\
                    Conf liblua5.3-0 (5.3.6-2 Debian:12.15/oldstable [amd64])\n";
        assert_eq!(
            to_install(plan).collect::<Vec<_>>(),
            ["liblua5.3-0", "haproxy"]
        );
    }
}
