//! Proof of death, against a server that answers as a ResourceManager and its NodeManager do.

use super::*;
use std::collections::BTreeMap;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

/// The ResourceManager's clock, as its header and in milliseconds. The node's is an hour behind.
const MANAGER_NOW: (&str, u64) = ("Thu, 01 Jan 1970 10:00:00 GMT", 36_000_000);
const NODE_NOW: (&str, u64) = ("Thu, 01 Jan 1970 09:00:00 GMT", 32_400_000);

/// The state of an application that was launched a minute ago and then killed. `container` is the
/// NodeManager's state of its container, if it knows it.
async fn state_of_killed(container: Option<&'static str>, node_uptime_s: u64) -> State {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let application = json!({
        "id": "application_7_0001", "state": "KILLED", "applicationTags": "doyen,doyen_1_2_3_4",
        "launchTime": MANAGER_NOW.1 - 60_000, "finishedTime": MANAGER_NOW.1 - 1_000,
        "amContainerLogs": format!("{address}/node/containerlogs/container_7_0001_01_000001/anna"),
    });
    let server = tokio::spawn(async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut lines = BufReader::new(&mut stream).lines();
            let request = lines.next_line().await.unwrap().unwrap();
            while !lines.next_line().await.unwrap().unwrap().is_empty() {}
            let (status, (date, _), body) = if !request.contains("user.name=anna") {
                (401, NODE_NOW, json!({}))
            } else if request.contains("/ws/v1/cluster/apps?") {
                (200, MANAGER_NOW, json!({"apps": {"app": [application]}}))
            } else if request.contains("/ws/v1/node/info?") {
                let info = json!({"nmStartupTime": NODE_NOW.1 - node_uptime_s * 1000});
                (200, NODE_NOW, json!({"nodeInfo": info}))
            } else if let Some(state) = container {
                (200, NODE_NOW, json!({"container": {"state": state}}))
            } else {
                let exception = json!({"exception": "NotFoundException"});
                (404, NODE_NOW, json!({"RemoteException": exception}))
            };
            let text = format!("HTTP/1.1 {status} \r\nDate: {date}\r\nConnection: close\r\n\r\n");
            let text = format!("{text}{body}");
            stream.write_all(text.as_bytes()).await.unwrap();
        }
    });
    let listed = manager(&address).applications().await.unwrap();
    server.abort();
    listed[0].state
}

fn manager(address: &str) -> Yarn {
    let folder = tempfile::tempdir().unwrap();
    let key = "spark.hadoop.yarn.resourcemanager.webapp.address".to_owned();
    let environment = [
        ("YARN_CONF_DIR", folder.path().to_str().unwrap()),
        ("HADOOP_USER_NAME", "anna"),
    ];
    let target = Target::for_tests(
        "yarn",
        BTreeMap::from([(key, address.replace("http://", ""))]),
        environment.map(|(n, v)| (n.into(), v.into())).into(),
    );
    Yarn::new(&target).unwrap()
}

#[tokio::test]
async fn only_launching_node_proves_exit() {
    for (container, node_uptime_s, expected) in [
        (None, 600, State::Exited),
        (Some("DONE"), 600, State::Exited),
        (Some("KILLING"), 600, State::Running),
        // It was restarted, although by the two clocks it started long before the launch.
        (None, 30, State::Lost),
        (Some("DONE"), 30, State::Lost),
        (Some("RUNNING"), 30, State::Running),
    ] {
        let state = state_of_killed(container, node_uptime_s).await;
        assert_eq!(state, expected, "{container:?}, up for {node_uptime_s} s");
    }
}

#[tokio::test]
async fn only_an_applications_id_is_killed() {
    let yarn = manager("127.0.0.1:0");
    for id in ["", "-help", "application_1", "application_1_2/../3"] {
        let error = yarn.kill_by_id(id).await.unwrap_err().to_string();
        assert!(error.contains("is not the id"), "{id}: {error}");
    }
}
