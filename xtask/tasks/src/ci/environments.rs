//! The Python environment that provides each need.

use crate::python::{self, CONNECT};
use crate::say::Step;
use anyhow::Result;
use doyen_tests::needs::Need;
use std::path::PathBuf;
use xtask::venv::{Environment, PYSPARK, PYSPARK_4_3};

const PYSPARK_4: Environment = Environment {
    folder: "pyspark4-venv",
    requirements: "pyspark==4.1.3",
    pythons: 10..=13,
    ..PYSPARK
};

const CONNECT_4: Environment = Environment {
    folder: "connect4-venv",
    requirements: include_str!("../../../../tests/tests/connect/requirements-4.txt"),
    ..CONNECT
};

const CONNECT_4_3: Environment = Environment {
    folder: "connect43-venv",
    pythons: PYSPARK_4_3.pythons,
    ..CONNECT_4
};

const ANALYSTS: Environment = Environment {
    title: "dbt-spark and Ibis",
    folder: "analysts-venv",
    requirements: concat!(
        include_str!("../../../../tests/tests/connect/requirements.txt"),
        include_str!("../../../../tests/tests/analysts/requirements.txt"),
    ),
    check: &["python", "-c", "import dbt.adapters.spark, grpc, ibis"],
    ..CONNECT
};

/// The newest patch of a Spark, and the packages of its Connect client.
const NEWEST_3_5: [Environment; 2] = [
    Environment {
        folder: "newest35-spark-venv",
        requirements: "pyspark==3.5.*",
        ..PYSPARK
    },
    Environment {
        folder: "newest35-venv",
        ..CONNECT
    },
];

const NEWEST_4_1: [Environment; 2] = [
    Environment {
        folder: "newest41-spark-venv",
        requirements: "pyspark==4.1.*",
        ..PYSPARK_4
    },
    Environment {
        folder: "newest41-venv",
        ..CONNECT_4
    },
];

const NEWEST_4_3: [Environment; 2] = [
    Environment {
        folder: "newest43-spark-venv",
        requirements: "pyspark==4.3.*",
        ..PYSPARK_4_3
    },
    Environment {
        folder: "newest43-venv",
        ..CONNECT_4_3
    },
];

/// What the tests of clients and of the OpenAPI document run.
const CLIENT_TESTS: Environment = Environment {
    title: "schemathesis and python-sjsclient",
    folder: "clients-venv",
    requirements: include_str!("../../../../tests/tests/clients/requirements.txt"),
    pythons: 11..=13,
    check: &["schemathesis", "--version"],
};

/// Clients of Livy's batches.
const AIRFLOW: Environment = Environment {
    title: "Airflow and the livy package",
    folder: "airflow-venv",
    requirements: include_str!("../../../../tests/tests/clients/airflow.txt"),
    pythons: 11..=13,
    check: &["python", "-c", "import livy"],
};

/// Clients of Livy's sessions.
const NOTEBOOK: Environment = Environment {
    title: "sparkmagic and the livy package",
    folder: "notebook-venv",
    requirements: include_str!("../../../../tests/tests/clients/notebook.txt"),
    pythons: 11..=13,
    check: &["python", "-c", "import livy, sparkmagic.magics"],
};

const DBT: Environment = Environment {
    title: "dbt",
    folder: "dbt-venv",
    requirements: include_str!("../../../../tests/tests/clients/dbt.txt"),
    pythons: 11..=13,
    check: &["python", "-c", "import dbt.adapters.fabricspark"],
};

const SUPERSET: Environment = Environment {
    title: "Superset",
    folder: "superset-venv",
    requirements: include_str!("../../../../tests/tests/clients/superset.txt"),
    pythons: 11..=11,
    check: &["python", "-c", "import superset"],
};

/// An environment, and the one from which it takes PySpark.
pub(super) struct Packages {
    pub(super) own: Environment,
    spark: Option<Environment>,
}

impl Packages {
    /// `None` if the need is not one of Python packages.
    pub(super) fn of(need: Need) -> Option<Self> {
        let newest = |[spark, own]: [Environment; 2]| (own, Some(spark));
        let (own, spark) = match need {
            Need::Spark => (PYSPARK, None),
            Need::Spark4 => (PYSPARK_4, None),
            Need::Connect | Need::ConnectClient => (CONNECT, Some(PYSPARK)),
            Need::Analysts => (ANALYSTS, Some(PYSPARK)),
            Need::Connect4 => (CONNECT_4, Some(PYSPARK_4)),
            Need::Connect4_3 => (CONNECT_4_3, Some(PYSPARK_4_3)),
            Need::Newest3_5 => newest(NEWEST_3_5),
            Need::Newest4_1 => newest(NEWEST_4_1),
            Need::Newest4_3 => newest(NEWEST_4_3),
            Need::Clients => (CLIENT_TESTS, None),
            Need::Airflow => (AIRFLOW, None),
            Need::Notebook => (NOTEBOOK, None),
            Need::Dbt => (DBT, None),
            Need::Superset => (SUPERSET, None),
            _ => return None,
        };
        Some(Self { own, spark })
    }

    /// Returns their Python.
    pub(super) fn install(&self) -> Result<PathBuf> {
        match &self.spark {
            Some(spark) => {
                let programs = python::install(spark)?;
                if spark.requirements.ends_with('*') {
                    upgrade(spark)?;
                }
                python::with_spark(&self.own, &programs.join("python"))
            }
            None => Ok(python::install(&self.own)?.join("python")),
        }
    }
}

/// Upgrades an environment, and prints the patch version that it got.
fn upgrade(spark: &Environment) -> Result<()> {
    let step = Step::begin(format!("the newest {}", spark.requirements));
    match spark.upgrade(&|line| step.progress(line)) {
        Ok(version) => _ = step.done(&version),
        Err(error) => {
            step.failed();
            return Err(error.into());
        }
    }
    Ok(())
}
