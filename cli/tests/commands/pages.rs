//! Every page of a closed node asks who looks: nobody, a user without rights, a user with just the
//! right ones, another node, a super user. A page without a row fails the test, and so does a
//! change that accepts an unknown field.

#![allow(clippy::too_many_lines, reason = "its rows are a table")]

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ottla_tls::{ClientTls, Files};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

use crate::cluster::Cluster;

const ROUTER: &str = include_str!("../../../node/http/src/router.rs");
const PASSWORD: &str = "correct horse";

/// What somebody without a right finds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stranger {
    /// The same as everybody, also as somebody unknown.
    Public,
    /// The same as every user.
    Served,
    /// The page, without the topic and the group.
    SeesNothing,
    Refused,
}

struct Row {
    path: &'static str,
    /// What is sent; `None` for a page that is read.
    form: Option<&'static str>,
    stranger: Stranger,
    /// What a user needs, as options of `ottla acl`.
    rights: &'static [&'static str],
    /// The status for those who have the rights, if what the page is about does not exist.
    absent: Option<u16>,
}

const fn read(path: &'static str, stranger: Stranger, rights: &'static [&'static str]) -> Row {
    Row {
        path,
        form: None,
        stranger,
        rights,
        absent: None,
    }
}

const fn change(path: &'static str, form: &'static str, rights: &'static [&'static str]) -> Row {
    Row {
        path,
        form: Some(form),
        stranger: Stranger::Refused,
        rights,
        absent: None,
    }
}

const SEE_TOPIC: &str = "--operation describe --topic hidden";
const READ_TOPIC: &str = "--operation read --topic hidden";
const READ_SUBJECT: &str = "--operation read --subject hidden";
const SEE_QUEUE: &str = "--operation describe --group secret-queue";
const SEE_GROUP: &str = "--operation describe --group secret";
const SEE_TRANSACTION: &str = "--operation describe --transactional-id secret";
const SEE_CLUSTER: &str = "--operation describe --cluster";
const SEE_QUOTAS: &str = "--operation describe-configs --cluster";
const CHANGE_ACCESS: &str = "--operation alter --cluster";
const CHANGE_QUOTAS: &str = "--operation alter-configs --cluster";
const RULE: &str = "permission=allow&principal=new&operation=read&resource=topic&name=t";
const SCHEMA: &str = "subject=hidden&format=JSON&schema={}";
const QUOTA: &str = "user=new&key=request_percentage&limit=50";

/// In the order in which they are tried: what is deleted is not there for the next one.
fn rows() -> Vec<Row> {
    use Stranger::{Public, Refused, SeesNothing, Served};
    vec![
        read("/livez", Public, &[]),
        read("/startedz", Public, &[]),
        read("/readyz", Public, &[]),
        read("/assets/console.css", Public, &[]),
        read("/assets/console.js", Public, &[]),
        read("/login", Public, &[]),
        read("/metrics", Refused, &[SEE_CLUSTER]),
        read("/metrics/kafka", Refused, &[SEE_CLUSTER]),
        read("/log", Refused, &[SEE_CLUSTER]),
        change("/log", "filter=warn", &["--operation alter --cluster"]),
        read("/", Refused, &[SEE_CLUSTER]),
        read("/topics", SeesNothing, &[SEE_TOPIC]),
        read("/topics/hidden", Refused, &[SEE_TOPIC]),
        read("/topics/hidden/messages", Refused, &[READ_TOPIC]),
        read("/topics/hidden/messages/0/0", Refused, &[READ_TOPIC]),
        read("/topics/hidden/messages/0/0/value", Refused, &[READ_TOPIC]),
        read("/create-topic", Served, &[]),
        read("/topics/hidden/consumers", Refused, &[SEE_TOPIC]),
        read("/topics/hidden/settings", Refused, &[SEE_TOPIC]),
        read("/topics/hidden/partitions", Refused, &[SEE_TOPIC]),
        read("/topics/hidden/replication-factor", Refused, &[SEE_TOPIC]),
        read("/topics/hidden/delete", Refused, &[SEE_TOPIC]),
        read(
            "/topics/hidden/delete-records?before=end",
            Refused,
            &[SEE_TOPIC],
        ),
        read("/topics/hidden/produce", Refused, &[SEE_TOPIC]),
        read("/groups/secret/delete", Refused, &[SEE_GROUP]),
        read("/groups", SeesNothing, &[SEE_GROUP]),
        read("/groups/secret", Refused, &[SEE_GROUP, SEE_TOPIC]),
        read(
            "/groups/secret/reset?to=start",
            Refused,
            &[SEE_GROUP, SEE_TOPIC],
        ),
        read("/groups/secret-queue", Refused, &[SEE_QUEUE, SEE_TOPIC]),
        read("/clients", SeesNothing, &[SEE_CLUSTER]),
        read("/brokers", Served, &[]),
        read("/brokers/1", SeesNothing, &[SEE_CLUSTER]),
        read("/registry", SeesNothing, &[READ_SUBJECT]),
        read("/registry/hidden", Refused, &[READ_SUBJECT]),
        read("/registry/hidden/delete", Refused, &[READ_SUBJECT]),
        read(
            "/register-schema?subject=hidden&version=1",
            Refused,
            &[READ_SUBJECT],
        ),
        change("/check-schema", SCHEMA, &[READ_SUBJECT]),
        change(
            "/register-schema",
            SCHEMA,
            &["--operation write --subject hidden"],
        ),
        change(
            "/schema-compatibility",
            "subject=hidden&level=NONE",
            &["--operation alter-configs --subject hidden"],
        ),
        change(
            "/registry/hidden/delete",
            "",
            &["--operation delete --subject hidden"],
        ),
        read("/reassignments/new?topic=hidden", Refused, &[SEE_TOPIC]),
        change(
            "/reassignments/new",
            "replicas:hidden-0=1",
            &[CHANGE_ACCESS],
        ),
        change("/reassignments/throttle", "rate=1GiB", &[CHANGE_QUOTAS]),
        change(
            "/topics/hidden/replication-factor",
            "replication_factor=1",
            &[CHANGE_ACCESS, SEE_TOPIC],
        ),
        change(
            "/topics/hidden/delete-records",
            "name=hidden&offsets=0:1",
            &["--operation delete --topic hidden"],
        ),
        change(
            "/restore-topic",
            "topic=hidden&new_name=copy",
            &[CHANGE_ACCESS, READ_TOPIC, "--operation create --topic copy"],
        ),
        read("/drills", Refused, &[SEE_CLUSTER]),
        Row {
            absent: Some(404),
            ..read("/drills/other", Refused, &[SEE_CLUSTER])
        },
        read("/history", Refused, &[SEE_CLUSTER]),
        read("/leaders", SeesNothing, &[SEE_TOPIC]),
        read("/quorum", Refused, &[SEE_CLUSTER]),
        read("/charts", SeesNothing, &[SEE_TOPIC]),
        read("/brokers/1/charts", SeesNothing, &[SEE_TOPIC]),
        read("/topics/hidden/charts", Refused, &[SEE_TOPIC]),
        read("/groups/secret/charts", Refused, &[SEE_GROUP]),
        read("/reassignments", Refused, &[SEE_CLUSTER]),
        Row {
            absent: Some(409),
            ..change(
                "/reassignments/cancel",
                "topic=hidden&partition=0",
                &["--operation alter --cluster"],
            )
        },
        read("/mirrors", Refused, &[SEE_CLUSTER]),
        Row {
            absent: Some(404),
            ..read("/mirrors/old", Refused, &[SEE_CLUSTER])
        },
        Row {
            absent: Some(404),
            ..change("/mirrors/old/pause", "", &[CHANGE_ACCESS])
        },
        Row {
            absent: Some(404),
            ..change("/mirrors/old/resume", "", &[CHANGE_ACCESS])
        },
        read("/transactions", SeesNothing, &[SEE_TRANSACTION]),
        Row {
            absent: Some(404),
            ..read("/transactions/secret", Refused, &[SEE_TRANSACTION])
        },
        Row {
            absent: Some(404),
            ..change(
                "/transactions/secret/abort",
                "number=1",
                &["--operation write --transactional-id secret"],
            )
        },
        change(
            "/topics",
            "name=hidden2",
            &["--operation create --topic hidden2"],
        ),
        change(
            "/topics/hidden/settings",
            "setting=retention.ms&value=1h",
            &["--operation alter-configs --topic hidden"],
        ),
        change(
            "/topics/hidden/partitions",
            "partitions=2",
            &["--operation alter --topic hidden"],
        ),
        change(
            "/topics/hidden/messages",
            "value=v&partition=0",
            &["--operation write --topic hidden"],
        ),
        change(
            "/groups/secret/reset",
            "to=start",
            &["--operation read --group secret", READ_TOPIC],
        ),
        change(
            "/groups/secret-queue/reset",
            "to=start",
            &["--operation read --group secret-queue", READ_TOPIC],
        ),
        change(
            "/groups/secret/delete",
            "",
            &["--operation delete --group secret"],
        ),
        change(
            "/topics/hidden/delete",
            "name=hidden",
            &["--operation delete --topic hidden"],
        ),
        read("/access", Refused, &[SEE_CLUSTER]),
        read(
            "/access/explain?operation=read&resource=topic&name=hidden",
            Refused,
            &[SEE_CLUSTER],
        ),
        read("/access/users", Refused, &[SEE_CLUSTER]),
        read("/access/quotas", Refused, &[SEE_QUOTAS]),
        change("/access", RULE, &[CHANGE_ACCESS]),
        change("/access/remove", RULE, &[CHANGE_ACCESS]),
        change("/access/users", "user=new&password=x", &[CHANGE_ACCESS]),
        read("/access/users/remove?user=new", Refused, &[SEE_CLUSTER]),
        change("/access/users/remove", "user=new", &[CHANGE_ACCESS]),
        change("/access/quotas", QUOTA, &[CHANGE_QUOTAS]),
        change("/access/quotas/remove", QUOTA, &[CHANGE_QUOTAS]),
        Row {
            form: Some(""),
            ..read("/logout", Public, &[])
        },
    ]
}

/// The paths of the router, such as `/topics/{name}`.
fn routed() -> impl Iterator<Item = &'static str> {
    let lines = ROUTER.lines().map(str::trim);
    let routes = lines.filter(|it| it.starts_with("GET ") || it.starts_with("POST "));
    let heads = routes.filter_map(|it| it.split(" => ").next()?.split(" with ").next());
    heads.flat_map(|it| it.split('"').skip(1).step_by(2))
}

fn is_route_of(pattern: &str, row: &Row) -> bool {
    let mut segments = row.path.split('?').next().unwrap_or_default().split('/');
    let fits = |wanted: &str| {
        segments
            .next()
            .is_some_and(|it| it == wanted || wanted.starts_with('{'))
    };
    pattern.split('/').all(fits) && segments.next().is_none()
}

/// A visitor's way to the node: with a certificate, or without one.
fn tls(home: &Path, certificate: Option<&str>) -> Arc<ClientConfig> {
    let certs = home.join("certs");
    let files = Files {
        authorities: Some(certs.join("ca.crt")),
        certificate: certificate.map(|name| certs.join(format!("{name}.crt"))),
        key: certificate.map(|name| certs.join(format!("{name}.key"))),
    };
    let client = ClientTls::load(files).expect("certificates");
    let mut config = ClientConfig::clone(&client.config());
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Arc::new(config)
}

/// Asks for a page. Returns the status, and the text.
fn ask(
    cluster: &Cluster,
    tls: &Arc<ClientConfig>,
    user: Option<&str>,
    path: &str,
    form: Option<&str>,
) -> (u16, String) {
    let host = &cluster.bootstrap;
    let login = user.map(|user| BASE64_STANDARD.encode(format!("{user}:{PASSWORD}")));
    let login = login.map_or(String::new(), |it| format!("authorization: Basic {it}\r\n"));
    let method = if form.is_some() { "POST" } else { "GET" };
    let form = form.unwrap_or_default();
    let request = format!(
        "{method} {path} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n{login}accept: \
         application/json\r\ncontent-type: application/x-www-form-urlencoded\r\n\
         content-length: {}\r\n\r\n{form}",
        form.len()
    );
    let name = ServerName::try_from("127.0.0.1").expect("an address");
    let session = ClientConnection::new(Arc::clone(tls), name).expect("a session");
    let stream = TcpStream::connect(host).expect("a connection");
    let mut stream = StreamOwned::new(session, stream);
    stream.write_all(request.as_bytes()).expect("it is sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head");
    let status = head.split(' ').nth(1).and_then(|it| it.parse().ok());
    (status.expect("a status"), body.to_owned())
}

#[test]
fn every_page_of_a_closed_node_asks_who_looks() {
    let rows = rows();
    assert!(routed().count() > 40);
    for pattern in routed() {
        assert!(
            rows.iter().any(|it| is_route_of(pattern, it)),
            "{pattern} needs a row"
        );
    }

    let directory = tempfile::tempdir().unwrap();
    let home = directory.path();
    let mut cluster = Cluster::of(1, &format!("--secure --data-dir {}", home.display()));
    let admin = format!("--client-config {}/certs/admin/client.toml", home.display());
    for user in ["admin", "stranger", "entitled"] {
        cluster.ok(
            &format!("user add {user} {admin}"),
            &format!("{PASSWORD}\n"),
        );
    }
    cluster.ok(
        &format!("topic create hidden --config remote.backup.enable=true {admin}"),
        "",
    );
    cluster.ok(&format!("produce hidden {admin}"), "hello\n");
    cluster.ok(
        &format!("schema register hidden - --type json {admin}"),
        "{}",
    );
    for group in ["--group secret", "--share-group secret-queue"] {
        cluster.ok(
            &format!("consume hidden {group} --from-beginning -n 1 {admin}"),
            "",
        );
    }
    cluster.ok(&format!("cluster backup --now --timeout 2m {admin}"), "");

    let (anybody, node) = (tls(home, None), tls(home, Some("node-1/node")));
    let says_much = |text: &str| ["hidden", "secret"].iter().any(|name| text.contains(name));
    for row in rows {
        let what = format!("{} {:?}", row.path, row.form);
        let rule = |verb: &str| {
            for right in row.rights {
                let allow = format!("acl {verb} --allow User:entitled {right} {admin}");
                cluster.ok(&allow, "");
            }
        };
        let (status, text) = ask(&cluster, &anybody, None, row.path, row.form);
        let (node_status, node_text) = ask(&cluster, &node, None, row.path, row.form);
        if row.stranger == Stranger::Public {
            let is_served = [200, 303].contains(&status) && node_status == status;
            assert!(is_served, "{what}: {status} {text}");
            continue;
        }
        assert!([303, 401].contains(&status), "{what}: {status} {text}");
        assert!(
            [303, 401, 403].contains(&node_status),
            "{what}: {node_status} {node_text}"
        );

        let (status, text) = ask(&cluster, &anybody, Some("stranger"), row.path, row.form);
        match row.stranger {
            Stranger::Refused => {
                assert_eq!(status, 403, "{what}: {text}");
                // What is missing is refused in the same words.
                for name in ["hidden", "secret"]
                    .iter()
                    .filter(|it| row.path.contains(**it))
                {
                    let missing = row.path.replace(name, "other");
                    let form = row.form.map(|form| form.replace(name, "other"));
                    let form = form.as_deref();
                    let refused = ask(&cluster, &anybody, Some("stranger"), &missing, form);
                    assert_eq!(refused, (403, text.replace(name, "other")), "{what}");
                }
            }
            Stranger::SeesNothing => assert!(status == 200 && !says_much(&text), "{what}: {text}"),
            Stranger::Served | Stranger::Public => assert_eq!(status, 200, "{what}: {text}"),
        }
        rule("add");
        if let Some(form) = row.form {
            let extended = format!("{form}&settings=x");
            let (status, text) = ask(&cluster, &anybody, Some("admin"), row.path, Some(&extended));
            let is_named = text.contains("no field 'settings'");
            assert!(status == 400 && is_named, "{what}: {status} {text}");
        }
        let (status, text) = ask(&cluster, &anybody, Some("entitled"), row.path, row.form);
        let expected = row.absent.map_or(vec![200, 303], |absent| vec![absent]);
        assert!(expected.contains(&status), "{what}: {status} {text}");
        rule("remove");
        if row.form.is_none() {
            let (status, text) = ask(&cluster, &anybody, Some("admin"), row.path, row.form);
            assert_eq!(status, row.absent.unwrap_or(200), "{what}: {text}");
        }
    }
    // Some programs do not name their protocol when they encrypt a connection.
    let mut silent = ClientConfig::clone(&anybody);
    silent.alpn_protocols.clear();
    let (status, text) = ask(&cluster, &Arc::new(silent), Some("admin"), "/topics", None);
    assert_eq!(status, 200, "{text}");
    assert!(cluster.stop().success());
}
