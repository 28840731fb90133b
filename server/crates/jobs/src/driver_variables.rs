//! The environment variables that an application may give its driver.
//!
//! Those that choose a program, an option or an identity of Spark are refused: locks and the proxy
//! user are checked against settings, and such a variable would override them.

use anyhow::bail;
use doyen_support::text::cut;

const NAME_CHARS_SHOWN: usize = 100;

/// Names, where a last `*` stands for any ending, and what to do instead.
#[rustfmt::skip]
const RESERVED: [(&str, &str); 8] = [
    ("DOYEN_*", "Doyen sets these, so choose another name"),
    ("SPARK_* _SPARK_* MASTER DEPLOY_MODE KUBECONFIG KUBERNETES_*",
        "use Spark's setting, or another name"),
    ("PYSPARK_* _PYSPARK_* PYTHONHOME PYTHONPATH", "use spark.pyspark.python, or --py-files"),
    ("JAVA_* _JAVA_* JDK_* IBM_JAVA_* OPENJ9_* CLASSPATH",
        "use spark.driver.extraJavaOptions or spark.driver.extraClassPath"),
    ("HADOOP_* YARN_* KRB5*", "use spark.hadoop.*, spark.kerberos.* or the proxy user"),
    ("LD_* GCONV_PATH GLIBC_TUNABLES", "use spark.driver.extraLibraryPath"),
    ("BASH* SHELLOPTS POSIXLY_CORRECT CDPATH IFS PS4",
        "it would change Spark's scripts, so set it in the application"),
    ("PATH PWD HOME USER LOGNAME TMPDIR XDG_DATA_HOME",
        "the driver's host decides it, so set it in the application"),
];

/// # Errors
/// What is wrong, and the remedy. It never has the value.
pub(crate) fn check(name: &str, value: &str) -> anyhow::Result<()> {
    // Somebody may have sent `NAME=VALUE` as a name.
    let shown = cut(
        name.split_inclusive('=').next().unwrap_or(name),
        NAME_CHARS_SHOWN,
    );
    let is_letter = |c: char| c.is_ascii_alphabetic() || c == '_';
    if !name.starts_with(is_letter) || !name.chars().all(|c| is_letter(c) || c.is_ascii_digit()) {
        bail!(
            "{shown:?} cannot be the name of a variable: use letters, digits and _, and begin with \
             no digit"
        );
    }
    if value.contains('\0') {
        bail!("the variable {shown} contains a NUL character, which no program can get");
    }
    let matches = |pattern: &str| match pattern.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => name == pattern,
    };
    match RESERVED
        .iter()
        .find(|(names, _)| names.split(' ').any(matches))
    {
        Some((_, remedy)) => bail!("the variable {shown} is reserved: {remedy}"),
        None => Ok(()),
    }
}
