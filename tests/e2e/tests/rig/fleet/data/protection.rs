//! Follows `docs/operations/protect.md` with a shop, a blog and MinIO.

use std::{
    collections::BTreeSet,
    net::Ipv4Addr,
    process::Command,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Instant,
};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{ApplicationImage, Run as _, Timeout, until};
use serde_json::{Value, json};

use super::{
    disaster::{BUILD, Minio, destroy_hosts, restore_cluster},
    dumps::describe_mariadb,
    journey::{copy_example, read_summary},
    manual::run_script,
    postgres::{DATA_DIRECTORY, render_postgres},
    project::{Project, WAIT},
    testbed::{Testbed, assert_mentions},
};

const SHOP: &str = "deployment: orders
services: [{name: web, replicas: 2}]
routes: [{domain: shop.test, service: nginx, port: 80, tls: 'off'}]
volumes:
  pgdata:
    failover: {after: 30s, max_loss: 3m}
    backup: {dump: postgres}
";
const BLOG: &str = "deployment: blog
routes: [{domain: blog.test, service: web, port: 80, tls: 'off'}]
";

fn protect(testbed: &Testbed<'_>, minio: &Minio, key: &str) -> Outcome<String> {
    let command = format!("jaco protect --to s3+{} --access-key-stdin", minio.bucket);
    run_script(&testbed.laptop, &testbed.fleet.scratch()?, &format!("echo {key} | {command} 2>&1"))
}

/// Starts a blog with its posts in MariaDB, and its files in another volume.
fn start_blog(testbed: &Testbed<'_>) -> Outcome<Project> {
    let mut database = describe_mariadb();
    database["volumes"] = json!(["db:/data"]);
    let web = json!({
        "image": "busybox:rig",
        "pull_policy": "never",
        "command": "httpd -f -h /files",
        "stop_signal": "SIGKILL",
        "volumes": ["files:/files"],
    });
    let compose = format!("  db: {database}\n  web: {web}\nvolumes: {{db: {{}}, files: {{}}}}\n");
    let blog = testbed.write_project("blog", &compose)?;
    blog.put("jaco.yaml", BLOG)?;
    blog.apply(&testbed.laptop)?;

    blog.run("web", "echo hello > /files/index.html")?;
    query_blog(&blog, "create table posts (title text); insert into posts values ('first')")?;
    Ok(blog)
}

fn query_blog(blog: &Project, sql: &str) -> Outcome<String> {
    let script = format!("mariadb -ppw -N shop -e \"{sql}\"");
    Ok(until(Timeout::LONG, sql, || blog.run("db", &script).map_err(|error| error.to_string()))?)
}

/// Returns the status and the body of a response, if there is one.
fn visit(at: Ipv4Addr, domain: &str, path: &str) -> Option<(String, String)> {
    let mut curl = Command::new("curl");
    curl.args(["-s", "-m2", "--noproxy", "*", "-w", "\n%{http_code}", "-H"]);
    let output =
        curl.arg(format!("Host: {domain}")).arg(format!("http://{at}{path}")).text().ok()?;
    let (body, status) = output.rsplit_once('\n')?;
    Some((status.to_owned(), body.trim().to_owned()))
}

pub(crate) fn five_commands_bring_back_what_one_has_protected(fleet: &mut Fleet) -> Outcome {
    if Minio::is_missing(fleet) {
        return Ok(());
    }
    fleet.cluster().rig().load_applications(&ApplicationImage::ALL)?;
    let minio = Minio::start(fleet)?;
    let shop = copy_example(fleet, "laptop", "orders")?;
    shop.put("jaco.yaml", SHOP)?;
    // People rarely mark this directory as read-only, which makes it data.
    shop.edit("initdb.d:ro", "initdb.d")?;

    let mut testbed = Testbed::form(fleet)?;
    shop.apply_with(&testbed.laptop.clone().with_engine(&testbed.fleet.engine(0)), BUILD)?;
    let blog = start_blog(&testbed)?;
    testbed.connect_database(&shop)?.query("call fill_orders(20000)")?;
    let summary = read_summary(&testbed.connect_database(&shop)?)?;

    testbed.fleet.record("protect --to", protect(&testbed, &minio, "jaco:password")?);
    let database = shop.find_container("db")?;
    let script = "jaco protect --drill 2>&1; jaco protect 2>&1";
    testbed.fleet.record("drill", run_script(&testbed.laptop, shop.files.directory(), script)?);
    shop.assert_untouched("db", &database)?;

    destroy_hosts(testbed.fleet, "rescue")?;
    let seen = recover_among_visitors(&mut testbed, &minio)?;
    let served = seen.iter().filter(|(status, _)| status == "200").map(|(_, body)| body);
    for body in served.filter(|body| *body != "hello") {
        assert_eq!(body.parse::<Value>()?["orders"], summary["orders"]);
    }
    assert!(seen.iter().any(|(_, body)| body.contains("maintenance")), "{seen:#?}");
    assert!(seen.iter().all(|(status, _)| status != "500"), "{seen:#?}");

    let restored = testbed.connect_database(&shop)?;
    assert_eq!(read_summary(&restored)?, summary);
    restored.check_integrity()?;
    assert_eq!(query_blog(&blog, "select title from posts")?, "first");
    Ok(())
}

/// Restores everything, and returns the responses that visitors have got meanwhile.
fn recover_among_visitors(
    testbed: &mut Testbed<'_>,
    minio: &Minio,
) -> Outcome<BTreeSet<(String, String)>> {
    let at = testbed.fleet.cluster().rig().host(0).address();
    let visit_both = || [visit(at, "shop.test", "/summary"), visit(at, "blog.test", "/")];
    let is_over = AtomicBool::new(false);
    let mut recover = || -> Outcome {
        let began = Instant::now();
        restore_cluster(testbed, &["--from", &format!("s3+{}", minio.bucket)], "rescue", 3)?;
        let output = testbed.laptop.run(&["volume", "restore", "--lost", "--wait=300s"])?;
        let took = format!("after {:.0?}", began.elapsed());
        testbed.fleet.record(&took, output.stderr + &output.stdout);

        let is_served =
            |page: &Option<(String, String)>| page.as_ref().is_some_and(|p| p.0 == "200");
        Ok(until(Timeout::LONG, "both sites", || match visit_both() {
            pages if pages.iter().all(is_served) => Ok(()),
            pages => Err(format!("{pages:?}")),
        })?)
    };

    thread::scope(|scope| {
        let visitors = scope.spawn(|| {
            let mut seen = BTreeSet::new();
            let _ = until(Timeout(std::time::Duration::from_mins(10)), "the recovery", || {
                seen.extend(visit_both().into_iter().flatten());
                is_over.load(Ordering::Relaxed).then_some(()).ok_or(String::new())
            });
            seen
        });
        let recovered = recover();
        is_over.store(true, Ordering::Relaxed);
        recovered?;
        Ok(visitors.join().unwrap())
    })
}

pub(crate) fn a_drill_fails_unless_the_backup_is_of_use(fleet: &mut Fleet) -> Outcome {
    if Minio::is_missing(fleet) {
        return Ok(());
    }
    fleet.cluster().rig().load_applications(&[ApplicationImage::Postgres])?;
    let minio = Minio::start(fleet)?;
    let testbed = Testbed::form(fleet)?;
    let cli = &testbed.laptop;
    let compose = render_postgres("data") + "volumes: {data: {}}\n";
    let shop = testbed.write_project("shop", &compose)?;
    shop.apply(cli)?;
    testbed.connect_database(&shop)?;

    let settings = cli.json(&["cluster", "get"])?;
    assert!(protect(&testbed, &minio, "jaco:wrong").is_err());
    assert_eq!(cli.json(&["cluster", "get"])?, settings);
    protect(&testbed, &minio, "jaco:password")?;

    testbed.connect_database(&shop)?.query("create table orders (id int)")?;
    let check = "healthcheck: {test: psql -U orders -c 'table orders', interval: 1s}";
    shop.edit(&format!("{DATA_DIRECTORY}']"), &format!("{DATA_DIRECTORY}']\n    {check}"))?;
    shop.apply(cli)?;
    let production = shop.find_container("db")?;
    let assert_fails = |reason: &str| -> Outcome {
        let output = cli.try_run(&["protect", "--drill", "shop"])?;
        testbed.fleet.record(reason, &output.stdout);
        assert_eq!(output.code, 1);
        assert_mentions(&output, &["shop has failed its drill", reason]);
        assert_mentions(&cli.try_run(&["problems"])?, &["The drill of shop has failed"]);
        Ok(())
    };
    assert_fails("db does not run on the restored data")?;

    cli.run(&["volume", "backup", "shop", WAIT])?;
    let store_key = |key: &str| {
        let script = format!("echo {key} | jaco secret set jaco-backup-store");
        run_script(cli, shop.files.directory(), &script)
    };
    store_key("jaco:wrong")?;
    assert_fails("SignatureDoesNotMatch")?;
    store_key("jaco:password")?;
    cli.run(&["protect", "--drill"])?;

    minio.remove_objects("/shop/data/")?;
    assert_fails("damaged")?;
    shop.assert_untouched("db", &production)
}
