use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use jaco_test_machine::reserve_address;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::proxy::support::{
    TestSite, echo, listen, read_until, route, route_to, server, text, wait_until,
};

async fn spread(site: &TestSite, requests: usize) -> BTreeMap<String, usize> {
    let mut seen = BTreeMap::new();
    for _ in 0..requests {
        let answer = site.get("a.test", "/", "").await;
        let by = answer.lines().find(|line| line.starts_with("by ")).expect("answered");
        *seen.entry(by.to_owned()).or_default() += 1;
    }
    seen
}

#[tokio::test]
async fn requests_are_spread_and_a_local_replica_comes_first() {
    let one = echo("one").await;
    let two = echo("two").await;
    let site = TestSite::new(route_to(&[one, two])).await;
    let seen = spread(&site, 40).await;
    assert!(seen.len() == 2 && seen.values().all(|n| *n >= 5), "{seen:?}");
    let mut near = route_to(&[one, two]);
    near.routes[0].upstreams[1].local = true;
    site.ingress.set(near);
    assert_eq!(spread(&site, 20).await, BTreeMap::from([("by two".to_owned(), 20)]));
}

#[tokio::test]
async fn a_replica_that_cannot_be_reached_costs_nobody_an_answer() {
    let down = [reserve_address(), reserve_address()];
    let site = TestSite::new(route_to(&[down[0], down[1], echo("one").await])).await;
    for _ in 0..20 {
        let posted = site
            .raw(
                "POST / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\nContent-Length: 4\r\n\r\n\
                 body",
            )
            .await;
        assert!(posted.contains("by one") && posted.contains("body 4 body"), "{posted}");
    }
    let stats = site.ingress.stats().into_values().next().expect("a route");
    assert!(stats.upstream_errors >= 4, "{stats:?}");
    // Both are ejected after two failures, so most requests are not retried.
    assert!(stats.retries <= 6, "{stats:?}");
    assert_eq!(stats.answers, [0, 20, 0, 0, 0]);
    assert!(site.ingress.ejected().is_subset(&down.into()));
}

/// Starts a replica that reads a request and closes the connection.
async fn hanging_up(count: Arc<AtomicUsize>) -> std::net::SocketAddr {
    listen(move |mut stream| {
        let count = Arc::clone(&count);
        async move {
            read_until(&mut stream, "\r\n\r\n").await;
            count.fetch_add(1, Relaxed);
        }
    })
    .await
}

#[tokio::test]
async fn only_what_may_be_asked_twice_is_asked_of_another() {
    let count = Arc::new(AtomicUsize::new(0));
    let broken = hanging_up(Arc::clone(&count)).await;
    let site = TestSite::new(route_to(&[broken])).await;
    assert!(site.get("a.test", "/", "").await.starts_with("HTTP/1.1 502"));
    assert_eq!(count.load(Relaxed), 1, "there is no other replica");

    let second = hanging_up(Arc::clone(&count)).await;
    let mut both = route_to(&[broken, second, echo("one").await]);
    both.routes[0].upstreams[0].local = true;
    site.ingress.set(both);
    for _ in 0..10 {
        assert!(site.get("a.test", "/", "").await.contains("by one"));
    }
    count.store(0, Relaxed);
    let post = "POST / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
    assert!(site.raw(post).await.starts_with("HTTP/1.1 502"));
    assert_eq!(count.load(Relaxed), 1, "a POST is asked once");
}

#[tokio::test]
async fn at_most_three_replicas_are_asked() {
    let count = Arc::new(AtomicUsize::new(0));
    let mut all = Vec::new();
    for _ in 0..5 {
        all.push(hanging_up(Arc::clone(&count)).await);
    }
    let site = TestSite::new(route_to(&all)).await;
    assert!(site.get("a.test", "/", "").await.starts_with("HTTP/1.1 502"));
    assert_eq!(count.load(Relaxed), 3);
}

#[tokio::test]
async fn a_kept_connection_that_the_replica_has_closed_costs_nobody_an_answer() {
    // Answers one request per connection, then closes it without `Connection: close`.
    let address = listen(|mut stream| async move {
        let mut head = vec![0; 4096];
        if stream.read(&mut head).await.is_ok_and(|n| n > 0) {
            let _ = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok").await;
        }
    })
    .await;
    let site = TestSite::new(route_to(&[address])).await;
    for n in 0..50 {
        let post =
            "POST / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
        // A POST may have been sent before the closed connection is noticed, so it is only used for the first request.
        let answer = match n % 5 {
            0 if n == 0 => site.raw(post).await,
            _ => site.get("a.test", "/", "").await,
        };
        assert!(answer.ends_with("ok"), "{n}: {answer}");
    }
}

#[tokio::test]
async fn a_draining_replica_ends_what_it_has_and_gets_nothing_new() {
    let (sender, held) = tokio::sync::watch::channel(false);
    let old = server(move |_| {
        let mut held = held.clone();
        async move {
            held.wait_for(|free| *free).await.expect("freed");
            text("by old\n")
        }
    })
    .await;
    let new = echo("new").await;
    let site = TestSite::new(route_to(&[old])).await;
    let mut stream = site.connect().await;
    stream.write_all(b"GET / HTTP/1.1\r\nHost: a.test\r\n\r\n").await.expect("taken");
    wait_until("it is under way", || site.ingress.in_flight().get(&old) == Some(&1)).await;
    let mut draining = route_to(&[old, new]);
    draining.routes[0].upstreams[0].draining = true;
    site.ingress.set(draining);
    assert_eq!(spread(&site, 10).await, BTreeMap::from([("by new".to_owned(), 10)]));
    site.ingress.set(route_to(&[new]));
    assert_eq!(site.ingress.in_flight().get(&old), Some(&1));
    sender.send(true).expect("a receiver waits");
    read_until(&mut stream, "by old").await;
    let mut gone = route_to(&[new]);
    gone.routes[0].upstreams[0].draining = true;
    site.ingress.set(gone);
    assert!(site.get("a.test", "/", "").await.starts_with("HTTP/1.1 503"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_request_is_dropped_while_pictures_are_swapped() {
    let one = echo("one").await;
    let two = echo("two").await;
    let site = Arc::new(TestSite::new(route_to(&[one])).await);
    let asking: Vec<_> = (0..4)
        .map(|_| {
            let site = Arc::clone(&site);
            tokio::spawn(async move {
                for _ in 0..100 {
                    let answer = site.get("a.test", "/", "").await;
                    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
                }
            })
        })
        .collect();
    let mut swaps = 0;
    while !asking.iter().all(tokio::task::JoinHandle::is_finished) {
        site.ingress.set(route_to(&[if swaps % 2 == 0 { two } else { one }]));
        swaps += 1;
        tokio::task::yield_now().await;
    }
    for task in asking {
        task.await.expect("every request was answered");
    }
    assert!(swaps > 50, "only {swaps} swaps");
    let stats = site.ingress.stats().into_values().next().expect("a route");
    assert_eq!(stats.answers, [0, 400, 0, 0, 0], "counted across all configurations");
    assert_eq!(stats.durations.iter().sum::<u64>(), 400);
}

#[tokio::test]
async fn a_large_configuration_is_served() {
    let one = echo("one").await;
    let mut large = route_to(&[one]);
    large.routes.extend((0..10_000).map(|n| route(&format!("host-{n}.test"), "/", &[one])));
    let site = TestSite::new(large.clone()).await;
    let began = std::time::Instant::now();
    assert_eq!(site.ingress.set(large), []);
    println!("10,001 routes are set in {:?}", began.elapsed());
    assert!(site.get("host-9999.test", "/", "").await.contains("by one"));
    assert_eq!(site.ingress.stats().len(), 10_001);
}

#[tokio::test]
async fn only_a_repeatable_request_leaves_a_silent_node_and_only_for_another_one() {
    for (method, other_node, expected) in
        [("GET", "two", "by other"), ("POST", "two", "late"), ("GET", "one", "late")]
    {
        let gate = Arc::new(tokio::sync::Barrier::new(2));
        let replica_gate = Arc::clone(&gate);
        let slow = server(move |_| {
            let gate = Arc::clone(&replica_gate);
            async move {
                gate.wait().await;
                gate.wait().await;
                text("late")
            }
        });
        let mut config = route_to(&[slow.await, echo("other").await]);
        config.routes[0].upstreams[1].node = other_node.parse().expect("a name");
        if other_node == "one" {
            config.routes[0].upstreams.pop();
        }
        let site = TestSite::new(config).await;
        let silence =
            |node: &str| site.ingress.avoid_nodes(&[node.parse().expect("a name")].into());
        silence("two");
        let request =
            site.raw(format!("{method} / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n"));
        let (response, ()) = tokio::join!(request, async {
            gate.wait().await;
            silence("one");
            if expected == "late" {
                gate.wait().await;
            }
        });
        assert!(response.contains(expected), "{method}: {response}");
    }
}
