//! Tests the DNS providers: dynamic updates against Debian's BIND, if it is installed, and a program.
//!
//! With `JACO_REQUIRE_RIG`, a missing BIND is a failure.
#![cfg(feature = "rfc2136")]

use std::{
    collections::BTreeSet,
    error::Error as _,
    fs,
    net::{IpAddr, SocketAddr, TcpListener, UdpSocket},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use hickory_proto::{
    op::{Message, MessageType, OpCode, Query, ResponseCode},
    rr::{Name, RData, RecordType},
};
use jaco_ingress::{
    DnsError, DnsProvider,
    dns::{ExecDns, HookError, Rfc2136Dns, Rfc2136Error, Rfc2136Settings, TsigKey},
    testing::{FakeDns, dns_provider_suite},
};
use jaco_model::model::TxtRecord;
use jaco_test_machine::{Stopwatch, reserve_address, reserve_port, write_program};

const NAMED: &str = "/usr/sbin/named";
const SECRET: &[u8; 32] = b"0123456789abcdef0123456789abcdef";
const SECRET_TEXT: &str = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";

/// A primary server for `example` with a secondary one.
struct Bind {
    servers: Vec<(Child, SocketAddr)>,
    _files: tempfile::TempDir,
}

impl Drop for Bind {
    fn drop(&mut self) {
        for (child, _) in &mut self.servers {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn start_server(directory: PathBuf, port: u16, zone: &str) -> Child {
    fs::create_dir(&directory).unwrap();
    let at = directory.display();
    let config = format!(
        r#"options {{ directory "{at}"; listen-on port {port} {{ 127.0.0.1; }}; listen-on-v6 {{ none; }};
            recursion no; dnssec-validation no; pid-file "{at}/pid"; session-keyfile "{at}/session.key";
            lock-file none; notify explicit; notify-delay 0; }};
        controls {{ }};
        key "update-key" {{ algorithm hmac-sha256; secret "{SECRET_TEXT}"; }};
        {zone}"#
    );
    fs::write(directory.join("named.conf"), config).unwrap();
    fs::write(
        directory.join("zone"),
        "$TTL 60\n@ SOA ns.example. ops.example. 1 60 60 600 60\n@ NS ns.example.\nns A 127.0.0.1\n\
         alias CNAME ns\n*.wild A 192.0.2.99\nedge TXT kept\n",
    )
    .unwrap();
    let log = fs::File::create(directory.join("log")).unwrap();
    let config = directory.join("named.conf");
    let mut command = Command::new(NAMED);
    command.args(["-g", "-n", "1", "-c"]).arg(config).stdin(Stdio::null());
    command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap()
}

impl Bind {
    fn start() -> Option<Self> {
        if !Path::new(NAMED).exists() {
            let required = std::env::var_os("JACO_REQUIRE_RIG").is_some_and(|v| v != "false");
            let why = "named is not installed (apt-get install bind9); no real server was updated";
            assert!(!required, "{why}");
            eprintln!("SKIPPED: {why}");
            return None;
        }
        let files = tempfile::tempdir().unwrap();
        let first = reserve_port();
        let second = reserve_port();
        let primary = format!(
            r#"zone "example" {{ type primary; file "zone"; allow-update {{ key "update-key"; }};
                also-notify {{ 127.0.0.1 port {second}; }}; }};"#
        );
        let secondary = format!(
            r#"zone "example" {{ type secondary; file "copy"; primaries {{ 127.0.0.1 port {first}; }}; }};"#
        );
        let mut bind = Self { servers: Vec::new(), _files: files };
        for (name, port, zone) in [("primary", first, primary), ("secondary", second, secondary)] {
            let child = start_server(bind._files.path().join(name), port, &zone);
            bind.servers.push((child, SocketAddr::from(([127, 0, 0, 1], port))));
            bind.wait_for(name, bind.servers.last().unwrap().1);
        }
        Some(bind)
    }

    fn wait_for(&self, name: &str, server: SocketAddr) {
        let end = Instant::now() + Duration::from_secs(20);
        while lookup(server, "ns.example", RecordType::A).is_empty() {
            let log = self._files.path().join(name).join("log");
            assert!(Instant::now() < end, "{}", fs::read_to_string(log).unwrap());
        }
    }

    fn settings(&self) -> Rfc2136Settings {
        Rfc2136Settings {
            server: self.servers[0].1,
            zones: vec!["example".to_owned()],
            key: Some(TsigKey {
                name: "update-key".to_owned(),
                algorithm: "hmac-sha256".to_owned(),
                secret: SECRET.to_vec().into(),
            }),
            secondaries: vec![self.servers[1].1],
            timeout: Duration::from_secs(20),
        }
    }
}

/// Returns the answers of a server, TXT records as text. Empty if it does not answer.
fn lookup(server: SocketAddr, name: &str, kind: RecordType) -> Vec<String> {
    let socket = UdpSocket::bind(reserve_address()).unwrap();
    socket.set_read_timeout(Some(Duration::from_millis(300))).unwrap();
    let mut question = Message::new(7, MessageType::Query, OpCode::Query);
    question.add_query(Query::query(Name::from_ascii(format!("{name}.")).unwrap(), kind));
    socket.send_to(&question.to_vec().unwrap(), server).unwrap();
    let mut buffer = [0; 4096];
    let Ok(length) = socket.recv(&mut buffer) else { return Vec::new() };
    let answer = Message::from_vec(&buffer[..length]).unwrap();
    let text = |data: &RData| match data {
        RData::TXT(text) => String::from_utf8(text.txt_data.concat()).unwrap(),
        other => other.to_string(),
    };
    answer.answers.iter().map(|record| text(&record.data)).collect()
}

fn record() -> TxtRecord {
    TxtRecord { domain: "www.example".parse().unwrap(), value: "v".to_owned() }
}

async fn publish_error(dns: &Rfc2136Dns) -> Rfc2136Error {
    match dns.publish(&record()).await.unwrap_err() {
        DnsError::Refused { name, source } => {
            assert_eq!(name, "_acme-challenge.www.example");
            *source.downcast::<Rfc2136Error>().unwrap()
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn updates_conform_on_a_real_server_and_its_secondary() {
    let Some(bind) = Bind::start() else { return };
    let dns = Rfc2136Dns::new(bind.settings()).unwrap();
    let primary = bind.servers[0].1;
    dns_provider_suite(&dns, "example", async |name| lookup(primary, &name, RecordType::TXT)).await;
    dns.publish(&record()).await.unwrap();
    let seen = lookup(bind.servers[1].1, &record().name(), RecordType::TXT);
    assert_eq!(seen, ["v"], "every authoritative server answers when it returns");
    dns.withdraw(&record()).await.unwrap();
}

#[tokio::test]
async fn a_server_that_refuses_is_quoted() {
    let Some(bind) = Bind::start() else { return };
    let settings = bind.settings();
    let with = |change: fn(&mut Rfc2136Settings)| {
        let mut settings = settings.clone();
        change(&mut settings);
        Rfc2136Dns::new(settings).unwrap()
    };
    let code = |error: Rfc2136Error| match error {
        Rfc2136Error::Code { code, .. } => code,
        other => panic!("{other:?}"),
    };
    let unsigned = with(|s| s.key = None);
    assert_eq!(code(publish_error(&unsigned).await), ResponseCode::Refused);
    let wrong = with(|s| s.key.as_mut().unwrap().secret = b"another key".to_vec().into());
    assert_eq!(code(publish_error(&wrong).await), ResponseCode::NotAuth);
    let unknown = with(|s| s.key.as_mut().unwrap().name = "no-such-key".to_owned());
    assert_eq!(code(publish_error(&unknown).await), ResponseCode::NotAuth);

    let not_ours = with(|s| s.zones = vec!["example.org".to_owned(), "mple".to_owned()]);
    let error = not_ours.publish(&record()).await.unwrap_err();
    assert!(matches!(error, DnsError::NoZone { .. }), "{error:?}");
    let absent = reserve_address();
    let lagging = Rfc2136Settings {
        secondaries: vec![absent],
        // The primary server must answer within this time, also on a busy machine.
        timeout: Duration::from_secs(3),
        ..settings.clone()
    };
    let error = publish_error(&Rfc2136Dns::new(lagging).unwrap()).await;
    assert!(matches!(error, Rfc2136Error::TimedOut { server } if server == absent), "{error:?}");
}

fn unreachable_settings(server: SocketAddr) -> Rfc2136Settings {
    Rfc2136Settings {
        server,
        zones: vec!["example".to_owned()],
        key: None,
        secondaries: Vec::new(),
        timeout: Duration::from_millis(300),
    }
}

#[tokio::test]
async fn a_server_that_is_not_there_or_hangs_is_not_waited_for() {
    let closed = reserve_address();
    let error = publish_error(&Rfc2136Dns::new(unreachable_settings(closed)).unwrap()).await;
    assert!(matches!(error, Rfc2136Error::Io { .. }), "{error:?}");
    let silent = TcpListener::bind(reserve_address()).unwrap();
    let settings = unreachable_settings(silent.local_addr().unwrap());
    let error = publish_error(&Rfc2136Dns::new(settings).unwrap()).await;
    assert!(matches!(error, Rfc2136Error::TimedOut { .. }), "{error:?}");

    let key = TsigKey {
        name: "k".to_owned(),
        algorithm: "hmac-md5".to_owned(),
        secret: Vec::new().into(),
    };
    assert!(!format!("{key:?}").contains("secret"));
    let settings = Rfc2136Settings { key: Some(key), ..unreachable_settings(closed) };
    let error = Rfc2136Dns::new(settings).unwrap_err();
    assert!(error.to_string().contains("hmac-md5"), "{error}");
}

fn write_hook(directory: &Path, text: &str) -> PathBuf {
    let path = directory.join("hook");
    write_program(&path, text);
    path
}

#[tokio::test]
async fn a_program_conforms_that_keeps_records_in_files() {
    let files = tempfile::tempdir().unwrap();
    let zone = files.path().join("zone");
    fs::create_dir(&zone).unwrap();
    let script = format!(
        r#"#!/bin/sh
            case "$3" in *.example) ;; *) echo "not ours: $2" >&2; exit 1 ;; esac
            mkdir -p "{0}/$3"
            case "$1" in present) : > "{0}/$3/$4" ;; cleanup) rm -f "{0}/$3/$4" ;; *) exit 2 ;; esac"#,
        zone.display()
    );
    let dns = ExecDns::new(write_hook(files.path(), &script), Duration::from_secs(10));
    dns_provider_suite(&dns, "example", async |name| {
        let list = fs::read_dir(zone.join(name)).unwrap();
        list.map(|e| e.unwrap().file_name().into_string().unwrap()).collect()
    })
    .await;
}

#[tokio::test]
async fn a_program_that_fails_hangs_or_is_not_there_is_told_with_its_last_words() {
    let files = tempfile::tempdir().unwrap();
    let failure = async |text: &str, timeout| {
        let path = write_hook(files.path(), text);
        let error = ExecDns::new(&path, timeout).publish(&record()).await.unwrap_err();
        assert_eq!(
            error.to_string(),
            "the DNS provider refused a request for _acme-challenge.www.example"
        );
        let output = error.source().unwrap().to_string();
        let DnsError::Refused { source, .. } = error else { panic!("{error:?}") };
        (*source.downcast::<HookError>().unwrap(), output)
    };
    let long = Duration::from_secs(10);
    let (error, output) = failure("#!/bin/sh\necho 'quota\texceeded' >&2\nexit 3", long).await;
    assert!(matches!(error, HookError::Failed { status, .. } if status.code() == Some(3)));
    assert!(output.ends_with(": quota exceeded"), "{output}");

    let (error, output) =
        failure("#!/bin/sh\nyes noise | head -c 1000000 >&2\necho last words >&2\nexit 1", long)
            .await;
    assert!(matches!(error, HookError::Failed { .. }), "{error:?}");
    assert!(output.ends_with("last words") && output.len() < 1000, "{output}");

    // The shell must have time to print, also on a busy machine.
    let short = Duration::from_secs(2);
    let begun = Stopwatch::start();
    let (error, output) = failure("#!/bin/sh\necho waiting >&2\nexec sleep 60", short).await;
    assert!(matches!(error, HookError::TimedOut { .. }), "{error:?}");
    assert!(output.ends_with(": waiting") && begun.elapsed() < Duration::from_secs(5), "{output}");

    let begun = Stopwatch::start();
    let path = write_hook(files.path(), "#!/bin/sh\nsleep 20 &\nexit 0");
    ExecDns::new(&path, long).publish(&record()).await.unwrap();
    assert!(begun.elapsed() < Duration::from_secs(5), "a child that lives on does not hold it up");

    let gone = ExecDns::new(files.path().join("gone"), long).publish(&record()).await.unwrap_err();
    assert!(gone.source().unwrap().to_string().ends_with("cannot be run"), "{gone:?}");
}

pub(crate) fn parse_addresses(list: &str) -> BTreeSet<IpAddr> {
    list.split_whitespace().map(|word| word.parse().unwrap()).collect()
}

/// Checks what every provider must do with addresses.
pub(crate) async fn check_addresses(dns: &dyn DnsProvider, zone: &str) {
    let name = format!("edge.{zone}").parse().unwrap();
    assert_eq!(dns.list_addresses(&name).await.unwrap(), BTreeSet::new());

    let neighbours = [zone.parse().unwrap(), format!("www.edge.{zone}").parse().unwrap()];
    for neighbour in &neighbours {
        dns.set_addresses(neighbour, &parse_addresses("192.0.2.1")).await.unwrap();
    }
    for list in ["192.0.2.1 192.0.2.2 2001:db8::1", "192.0.2.2", "2001:db8::2", "2001:db8::2"] {
        dns.set_addresses(&name, &parse_addresses(list)).await.unwrap();
        assert_eq!(dns.list_addresses(&name).await.unwrap(), parse_addresses(list));
    }
    for neighbour in &neighbours {
        assert_eq!(dns.list_addresses(neighbour).await.unwrap(), parse_addresses("192.0.2.1"));
    }

    dns.list_addresses(&"edge.elsewhere.test".parse().unwrap()).await.unwrap_err();
}

#[tokio::test]
async fn the_fake_replaces_addresses() {
    check_addresses(&FakeDns::new("example"), "example").await;
}

#[tokio::test]
async fn a_real_server_replaces_addresses_and_nothing_else() {
    let Some(bind) = Bind::start() else { return };
    let dns = Rfc2136Dns::new(bind.settings()).unwrap();
    check_addresses(&dns, "example").await;
    assert_eq!(lookup(bind.servers[0].1, "edge.example", RecordType::AAAA), ["2001:db8::2"]);
    assert_eq!(lookup(bind.servers[0].1, "edge.example", RecordType::TXT), ["kept"]);

    let under_wildcard = "edge.wild.example".parse().unwrap();
    assert_eq!(dns.list_addresses(&under_wildcard).await.unwrap(), BTreeSet::new());

    let alias = "alias.example".parse().unwrap();
    assert!(matches!(dns.list_addresses(&alias).await, Err(DnsError::Alias { .. })));
    let changed = dns.set_addresses(&alias, &parse_addresses("192.0.2.1")).await;
    assert!(matches!(changed, Err(DnsError::Alias { .. })), "{changed:?}");
}

#[tokio::test]
async fn reading_addresses_reveals_a_wrong_key_and_a_missing_zone() {
    let Some(bind) = Bind::start() else { return };
    let mut wrong_key = bind.settings();
    wrong_key.key.as_mut().unwrap().secret = b"another key".to_vec().into();
    let wrong_zone = Rfc2136Settings { zones: vec!["test".to_owned()], ..bind.settings() };

    for (settings, name) in [(wrong_key, "ns.example"), (wrong_zone, "edge.test")] {
        let dns = Rfc2136Dns::new(settings).unwrap();
        let error = dns.list_addresses(&name.parse().unwrap()).await.unwrap_err();
        let cause = error.source().unwrap().to_string();
        assert!(cause.contains("the key is wrong, or the server does not have"), "{cause}");
    }
}

#[tokio::test]
async fn a_script_replaces_addresses() {
    let files = tempfile::tempdir().unwrap();
    let script = r#"#!/bin/sh
        case "$2" in *example) file="$0.$2" ;; *) exit 1 ;; esac
        case "$1:$3" in
            get-addresses:) touch "$file"; cat "$file" ;;
            set-addresses:60) shift 3; printf '%s\r\n' "$@" > "$file" ;;
        esac"#;
    let dns = ExecDns::new(write_hook(files.path(), script), Duration::from_secs(10));
    check_addresses(&dns, "example").await;

    write_hook(files.path(), "#!/bin/sh\necho v3.1.0");
    let error = dns.list_addresses(&"edge.example".parse().unwrap()).await.unwrap_err();
    assert!(error.source().unwrap().to_string().contains("only IP addresses"), "{error:?}");
}
