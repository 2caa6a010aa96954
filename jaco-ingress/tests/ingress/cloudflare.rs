//! Tests the provider for Cloudflare against a mock with the API's pages, errors and rate limit.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    error::Error as _,
    net::IpAddr,
    sync::{Arc, Mutex},
};

use http::{Request, Response, request::Parts};
use http_body_util::BodyExt as _;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use jaco_ingress::{DnsError, DnsProvider, dns::CloudflareDns, testing::dns_provider_suite};
use jaco_model::model::Domain;
use jaco_test_machine::reserve_address;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::dns::{check_addresses, parse_addresses};

const ZONE: &str = "shop.example";
const NAME: &str = "edge.shop.example";
const RECORDS_PATH: &str = "/client/v4/zones/023e/dns_records";
const MAX_REQUESTS: usize = 1_200;

#[derive(Default)]
struct Account {
    records: Vec<Value>,
    requests: usize,
    /// The number of the request that meets an outage.
    failing_request: usize,
}

fn respond(status: u16, body: &Value) -> Response<String> {
    Response::builder().status(status).body(body.to_string()).unwrap()
}

fn refuse(status: u16, code: u32, message: &str) -> Response<String> {
    let errors = json!([{"code": code, "message": message}]);
    respond(status, &json!({"success": false, "errors": errors, "messages": [], "result": null}))
}

fn paginate(items: &[Value], query: &BTreeMap<&str, &str>) -> Response<String> {
    let number: usize = query.get("page").map_or(1, |page| page.parse().unwrap());
    let size = query.get("per_page").map_or(20, |size| size.parse().unwrap()).min(50);
    let page = items.chunks(size).nth(number - 1).unwrap_or_default();
    let info = json!({"page": number, "per_page": size, "total_pages": items.len().div_ceil(size)});
    respond(200, &json!({"success": true, "errors": [], "result": page, "result_info": info}))
}

impl Account {
    fn handle(&mut self, request: &Parts, body: &[u8]) -> Response<String> {
        self.requests += 1;
        if self.requests > MAX_REQUESTS {
            return refuse(429, 971, "Please wait and consider throttling your request speed");
        }
        if self.requests == self.failing_request {
            return Response::builder().status(502).body("<html>Bad gateway".to_owned()).unwrap();
        }

        let method = request.method.as_str();
        match (request.headers["authorization"].to_str().unwrap(), method) {
            ("Bearer editor", _) | ("Bearer reader", "GET") => {}
            ("Bearer reader", _) => return refuse(403, 10_000, "Authentication error"),
            ("Bearer revoked", _) => return refuse(403, 9_109, "Invalid access token"),
            _ => return refuse(400, 6_003, "Invalid request headers"),
        }

        let pairs = request.uri.query().unwrap_or_default().split('&');
        let query: BTreeMap<_, _> = pairs.filter_map(|pair| pair.split_once('=')).collect();
        match (method, request.uri.path()) {
            ("GET", "/client/v4/zones") if query["name"] == ZONE => {
                paginate(&[json!({"id": "023e", "name": ZONE, "status": "active"})], &query)
            }
            ("GET", "/client/v4/zones") => paginate(&[], &query),
            ("GET", RECORDS_PATH) => paginate(&self.list(query["name.exact"]), &query),
            ("POST", RECORDS_PATH) => self.create(serde_json::from_slice(body).unwrap()),
            ("DELETE", path) => self.delete(&path[RECORDS_PATH.len() + 1..]),
            _ => refuse(404, 7_000, "No route for that URI"),
        }
    }

    fn list(&self, name: &str) -> Vec<Value> {
        self.records.iter().filter(|record| record["name"] == name).cloned().collect()
    }

    fn create(&mut self, mut record: Value) -> Response<String> {
        if !matches!(record["ttl"].as_u64(), Some(1 | 60..=86_400)) {
            return refuse(400, 1_004, "DNS Validation Error");
        }
        let is_same =
            |stored: &Value| ["name", "type", "content"].iter().all(|k| stored[k] == record[k]);
        if self.records.iter().any(is_same) {
            return refuse(400, 81_058, "An identical record already exists.");
        }

        record["id"] = json!(format!("{:032x}", self.requests));
        self.records.push(record.clone());
        respond(200, &json!({"success": true, "errors": [], "result": record}))
    }

    fn delete(&mut self, id: &str) -> Response<String> {
        let Some(at) = self.records.iter().position(|record| record["id"] == id) else {
            return refuse(404, 81_044, "Record does not exist.");
        };
        self.records.remove(at);
        respond(200, &json!({"result": {"id": id}}))
    }
}

struct MockCloudflare {
    url: String,
    account: Arc<Mutex<Account>>,
}

impl MockCloudflare {
    async fn start() -> Self {
        let address = reserve_address();
        let listener = TcpListener::bind(address).await.unwrap();
        let account = Arc::<Mutex<Account>>::default();

        let shared = Arc::clone(&account);
        let service = service_fn(move |request: Request<Incoming>| {
            let account = Arc::clone(&shared);
            async move {
                let (head, body) = request.into_parts();
                let body = body.collect().await.unwrap().to_bytes();
                Ok::<_, Infallible>(account.lock().unwrap().handle(&head, &body))
            }
        });
        tokio::spawn(async move {
            loop {
                let stream = TokioIo::new(listener.accept().await.unwrap().0);
                tokio::spawn(http1::Builder::new().serve_connection(stream, service.clone()));
            }
        });
        Self { url: format!("http://{address}/client/v4/"), account }
    }

    fn connect(&self, token: &str) -> CloudflareDns {
        CloudflareDns::new(token).unwrap().with_url(&self.url)
    }

    fn add(&self, kind: &str, content: &str, proxied: bool) {
        let record =
            json!({"id": kind, "name": NAME, "type": kind, "content": content, "proxied": proxied});
        self.account.lock().unwrap().records.push(record);
    }

    fn list_contents(&self, name: &str) -> Vec<String> {
        let records = self.account.lock().unwrap().list(name);
        records.iter().map(|record| record["content"].as_str().unwrap().replace('"', "")).collect()
    }
}

fn name() -> Domain {
    NAME.parse().unwrap()
}

async fn explain_failure(dns: &CloudflareDns) -> String {
    let error = dns.set_addresses(&name(), &parse_addresses("192.0.2.2")).await.unwrap_err();
    error.source().unwrap().to_string()
}

#[tokio::test]
async fn challenges_and_addresses_conform() {
    let mock = MockCloudflare::start().await;
    let dns = mock.connect("editor");
    dns_provider_suite(&dns, ZONE, async |name| mock.list_contents(&name)).await;
    check_addresses(&dns, ZONE).await;
    assert!(!format!("{dns:?}").contains("editor"));
}

#[tokio::test]
async fn records_on_later_pages_are_replaced_and_other_types_stay() {
    let mock = MockCloudflare::start().await;
    mock.add("TXT", "192.0.2.200", false);
    let dns = mock.connect("editor");

    let many: BTreeSet<_> = (1..=100).map(|host| IpAddr::from([192, 0, 2, host])).collect();
    dns.set_addresses(&name(), &many).await.unwrap();
    assert_eq!(dns.list_addresses(&name()).await.unwrap(), many);
    dns.set_addresses(&name(), &parse_addresses("192.0.2.1")).await.unwrap();
    assert_eq!(mock.list_contents(NAME), ["192.0.2.200", "192.0.2.1"]);
}

#[tokio::test]
async fn an_outage_at_any_request_leaves_an_address_behind_the_proxy() {
    for failing_request in 1..=5 {
        let mock = MockCloudflare::start().await;
        mock.add("A", "192.0.2.1", true);
        mock.account.lock().unwrap().failing_request = failing_request;
        let dns = mock.connect("editor");

        assert!(explain_failure(&dns).await.contains("status 502"));
        assert!(!mock.list_contents(NAME).is_empty());

        dns.set_addresses(&name(), &parse_addresses("192.0.2.2")).await.unwrap();
        assert_eq!(mock.list_contents(NAME), ["192.0.2.2"]);
        assert_eq!(mock.account.lock().unwrap().records[0]["proxied"], true);
    }
}

#[tokio::test]
async fn wrong_tokens_zones_and_names_change_nothing() {
    let mock = MockCloudflare::start().await;
    mock.add("A", "192.0.2.1", false);
    for token in ["reader", "revoked", "short"] {
        let cause = explain_failure(&mock.connect(token)).await;
        assert!(cause.starts_with("Cloudflare refused the API token"), "{cause}");
    }
    assert_eq!(mock.list_contents(NAME), ["192.0.2.1"]);

    for token in ["", "CF_Token=abc", "a\nb"] {
        CloudflareDns::new(token).unwrap_err();
    }

    let dns = mock.connect("editor");
    let elsewhere = dns.list_addresses(&"edge.shoop.example".parse().unwrap()).await;
    assert!(matches!(elsewhere, Err(DnsError::NoZone { .. })), "{elsewhere:?}");
    mock.add("CNAME", "other.example", false);
    assert!(matches!(dns.list_addresses(&name()).await, Err(DnsError::Alias { .. })));
}

#[tokio::test]
async fn nothing_is_sent_while_the_account_is_blocked() {
    let mock = MockCloudflare::start().await;
    mock.account.lock().unwrap().requests = MAX_REQUESTS;
    let dns = mock.connect("editor");
    for _ in 0..3 {
        assert!(explain_failure(&dns).await.contains("rate limit"));
    }
    assert_eq!(mock.account.lock().unwrap().requests, MAX_REQUESTS + 1);

    mock.account.lock().unwrap().requests = 0;
    tokio::time::pause();
    tokio::time::advance(std::time::Duration::from_mins(5)).await;
    tokio::time::resume();
    dns.list_addresses(&name()).await.unwrap();
}
