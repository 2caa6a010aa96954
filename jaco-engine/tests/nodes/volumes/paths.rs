//! Relative paths keep their storage, and sent files follow the client until a container has written to them.

use super::*;

const DATABASE: &str = "services:\n  db: {image: 'pg:15', volumes: ['./pg:/db']}\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_of_a_node_stays_whoever_applies() {
    let site = Site::start(&["a", "b"]).await;
    let on_node = Project::new("shop", DATABASE);
    on_node.deploy(&site.nodes[1].client()).await;
    on_node.write("pg/rows", "live");
    let storage = (1, on_node.path.join("pg").display().to_string());
    assert_eq!(site.storage("shop/db", "/db"), storage);
    assert_eq!(site.volume("shop/./pg", |_| true).await.location(), storage.1);

    let clone = Project::new("shop", DATABASE);
    let applied = clone.deploy(&site.laptop).await;
    assert_eq!((applied.changed, warnings(&applied).as_str()), (false, ""));
    clone.write("pg/rows", "test data");
    for client in [site.laptop.clone(), site.local()] {
        let applied = clone.deploy(&client).await;
        assert!(
            !applied.changed && warnings(&applied).contains("not delivered"),
            "{}",
            warnings(&applied)
        );
    }
    clone.write("compose.yaml", &DATABASE.replace("db:", "postgres:").replace("pg:15", "pg:16"));
    clone.write("jaco.yaml", "deployment: shop\n").deploy(&site.laptop).await;
    assert_eq!(site.storage("shop/postgres", "/db"), storage);
    site.delete("shop", false).await;
    clone.deploy(&site.local()).await;
    assert_eq!(site.storage("shop/postgres", "/db"), storage);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_volume_stays_when_the_directory_appears_on_a_node() {
    let site = Site::start(&["a"]).await;
    for (name, compose) in [
        ("shop", DATABASE.to_owned()),
        ("blog", DATABASE.replace("./pg", "../my data")),
        ("wiki", database("driver_opts: {type: none, o: bind, device: ./pg}")),
    ] {
        let service = format!("{name}/db");
        let first = Project::new(name, &compose);
        assert!(
            warnings(&first.deploy(&site.laptop).await).contains("this machine has no files there")
        );
        let storage = site.storage(&service, "/db");
        fs::write(site.files(&service, "/db").join("rows"), "live").unwrap();
        let on_node = Project::new(name, &compose);
        on_node.write("pg/rows", "stale").write("../my data/rows", "stale");
        assert!(!on_node.deploy(&site.local()).await.changed, "{name}");
        assert_eq!(site.storage(&service, "/db"), storage);
        assert_eq!(fs::read_to_string(site.files(&service, "/db").join("rows")).unwrap(), "live");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_that_is_too_large_to_send_is_never_replaced_by_an_empty_volume() {
    let site = Site::start(&["a"]).await;
    let large = Project::new("shop", DATABASE);
    large.write("pg/table", &"x".repeat(17 << 20));
    let refusal = site.laptop.deploy(&large.manifest()).await.map(drop).unwrap_err();
    assert!(format!("{refusal:?}").contains("larger than 16 MiB"), "{refusal:?}");
    large.deploy(&site.local()).await;
    assert!(!large.deploy(&site.laptop).await.changed);
}

const NESTED: &str = "services:\n  db: {image: 'pg:15', volumes: ['./state/pg:/db']}\n  dump: {image: 'dump:1', volumes: ['./state:/all:ro']}\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_shows_what_is_written_inside_it() {
    let site = Site::start(&["a", "b"]).await;
    let on_node = Project::new("shop", NESTED);
    on_node.write("state/pg/rows", "1").deploy(&site.nodes[1].client()).await;
    assert_eq!(
        site.storage("shop/db", "/db"),
        (1, format!("{}/pg", site.storage("shop/dump", "/all").1))
    );

    Project::new("missing", NESTED).deploy(&site.laptop).await;
    let (node, outer) = site.storage("missing/dump", "/all");
    assert_eq!(site.storage("missing/db", "/db"), (node, format!("{outer}/pg")));

    Project::new("sent", NESTED).write("state/notes", "1").deploy(&site.laptop).await;
    assert_eq!(site.storage("sent/db", "/db"), site.storage("sent/dump", "/all/pg"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_engine_without_subpaths_gets_a_volume_for_each_path_or_a_refusal() {
    let site = Site::start(&["a"]).await;
    site.nodes[0].runtime.support_subpaths(false);
    let project = Project::new("shop", NESTED);
    project.deploy(&site.laptop).await;
    assert_eq!(site.storage("shop/db", "/db"), site.storage("shop/dump", "/all/pg"));
    assert!(!project.deploy(&site.laptop).await.changed);
    project.write(
        "compose.yaml",
        &format!("{NESTED}  wal: {{image: 'app:1', volumes: ['./state/pg/wal:/wal']}}\n"),
    );
    assert!(project.refusal(&site.laptop).await.hint().unwrap().contains("version 26"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sent_directory_follows_the_client_until_a_container_writes_to_it() {
    let site = Site::start(&["a"]).await;
    let project =
        Project::new("shop", "services:\n  web: {image: 'app:1', volumes: ['./www:/www']}\n");
    let page = || fs::read_to_string(site.files("shop/web", "/www").join("index.html")).unwrap();
    for version in ["one", "two", "one"] {
        project
            .write("www/index.html", version)
            .write("www/logo.svg", "<svg/>")
            .deploy(&site.laptop)
            .await;
        assert_eq!(page(), version);
    }
    fs::write(site.files("shop/web", "/www").join("upload.png"), "photo").unwrap();
    assert!(!warnings(&project.deploy(&site.laptop).await).contains("not delivered"));
    let applied = project.write("www/index.html", "three").deploy(&site.laptop).await;
    assert!(
        warnings(&applied).contains("the changes to index.html in ./www are not delivered"),
        "{}",
        warnings(&applied)
    );
    assert_eq!((applied.changed, page().as_str()), (false, "one"));

    project
        .write("compose.yaml", "services:\n  web: {image: 'app:1', volumes: ['./www:/www:ro']}\n")
        .deploy(&site.laptop)
        .await;
    assert!(site.files("shop/web", "/www").join("upload.png").exists(), "`:ro` keeps the data");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sent_file_follows_the_client_until_a_container_writes_to_it() {
    if !can_deliver_files() {
        return;
    }
    let site = Site::start(&["a"]).await;
    let project = Project::new(
        "shop",
        "services:\n  web: {image: 'app:1', volumes: ['./acme.json:/acme.json']}\n",
    );
    let content = || fs::read_to_string(site.files("shop/web", "/acme.json")).unwrap();
    for version in ["{}", "{ }"] {
        project.write("acme.json", version).deploy(&site.laptop).await;
        assert_eq!(content(), version);
    }
    assert_eq!(site.laptop.volume_details(false).await.unwrap(), []);
    fs::write(site.files("shop/web", "/acme.json"), "certificates").unwrap();
    site.local().deployment_named("shop").restart().await.unwrap().wait().await.unwrap();
    assert_eq!(content(), "certificates");
    site.volume("shop/./acme.json", |_| true).await;

    let applied = project.write("acme.json", "[]").deploy(&site.laptop).await;
    assert!(
        !applied.changed && warnings(&applied).contains("./acme.json are not delivered"),
        "{applied:?}"
    );
    fs::remove_file(project.path.join("acme.json")).unwrap();
    project
        .write(
            "compose.yaml",
            "services:\n  web: {image: 'app:2', volumes: ['./acme.json:/acme.json']}\n",
        )
        .deploy(&site.laptop)
        .await;
    assert_eq!(content(), "certificates");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_directory_of_another_node_than_the_data_is_refused() {
    let site = Site::start(&["a", "b"]).await;
    let project = Project::new("shop", &database(""));
    project.write("jaco.yaml", &placed_on("b")).deploy(&site.laptop).await;
    project
        .write("jaco.yaml", "deployment: shop\n")
        .write("compose.yaml", &database("").replace("'data:/db'", "'data:/db', './wal:/wal'"));
    assert!(project.refusal(&site.local()).await.message.contains("its data is on several nodes"));
}

/// Applies the documents that a client of 0.1.1 sends for the mount `./pg:/db`.
async fn apply_as_old_client(client: &Client, mount: &str, volumes: &str) -> Applied {
    let compose = format!(
        "services:\n  db: {{image: 'pg:15', volumes: [{{{mount}, target: /db}}]}}\nvolumes: {{{volumes}}}\n"
    );
    client
        .apply(jaco_client::Apply {
            jaco: "deployment: shop\n".into(),
            compose,
            ..Default::default()
        })
        .await
        .unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_of_the_previous_release_keep_the_storage_too() {
    let site = Site::start(&["a"]).await;
    let project = Project::new("shop", DATABASE);
    let directory = project.write("pg/rows", "1").path.join("pg").display().to_string();
    let on_node = |path: &str| format!("type: bind, source: '{path}', x-jaco-node: a");
    apply_as_old_client(&site.local(), &on_node(&directory), "").await;
    for client in [site.laptop.clone(), site.local()] {
        Project::new("shop", DATABASE).deploy(&client).await;
        apply_as_old_client(&client, "type: volume, source: dir.pg", "dir.pg: {}").await;
        apply_as_old_client(&site.local(), &on_node("/srv/clone/pg"), "").await;
        site.local().deployment_named("shop").restart().await.unwrap().wait().await.unwrap();
        assert_eq!(site.storage("shop/db", "/db").1, directory);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_written_file_stays_whether_or_not_a_client_names_its_path() {
    if !can_deliver_files() {
        return;
    }
    let site = Site::start(&["a"]).await;
    let project =
        Project::new("shop", "services:\n  db: {image: 'pg:15', volumes: ['./users.json:/db']}\n");
    project.write("users.json", "[]");
    Project::new("other", "services:\n  db: {image: 'pg:15', volumes: ['./users.json:/db:ro']}\n")
        .write("users.json", "[]")
        .deploy(&site.laptop)
        .await;
    let sent =
        site.local().deployment(&"other".parse().unwrap(), None, true).await.unwrap().document;
    let content = sent.services.into_values().next().unwrap().1.mounts[0].as_content().unwrap();
    let mount = format!("type: bind, source: 'content:{content}'");
    let restart = async || {
        site.local().deployment_named("shop").restart().await.unwrap().wait().await.unwrap()
    };

    apply_as_old_client(&site.laptop, &mount, "").await;
    restart().await;
    fs::write(site.files("shop/db", "/db"), "[ada]").unwrap();
    site.volume("shop/db:/db", |_| true).await;
    for _ in 0..2 {
        project.deploy(&site.laptop).await;
        site.volume("shop/./users.json", |_| true).await;
        apply_as_old_client(&site.laptop, &mount, "").await;
        restart().await;
        assert_eq!(fs::read_to_string(site.files("shop/db", "/db")).unwrap(), "[ada]");
    }
}

/// Returns whether this process may give a sent file to root, as a node does.
fn can_deliver_files() -> bool {
    let is_root = rustix::process::geteuid().is_root();
    if !is_root {
        eprintln!("SKIPPED: delivering a sent file needs root");
    }
    is_root
}

#[tokio::test]
async fn a_path_that_variables_derive_from_the_project_is_relative_unless_it_already_runs() {
    let site = Site::start(&["a"]).await;
    let compose =
        |source: &str| format!("services: {{db: {{image: 'pg:15', volumes: ['{source}:/db']}}}}");
    let read = |project: &Project| {
        project.write(".env", "ROOT=${PWD}\nDATA=$ROOT/data\n");
        Manifest::options()
            .variable("PWD", project.path.to_str().unwrap())
            .read(&project.path)
            .unwrap()
    };
    for (name, source) in [("a", "${PWD:-.}/data"), ("b", "${UNSET:-$PWD/data}"), ("c", "${DATA}")]
    {
        let project = Project::new(name, &compose(source));
        deploy(&site.laptop, &read(&project)).await;
        assert_eq!(site.storage(&format!("{name}/db"), "/db").1, format!("jaco_{name}_dir.data"));
    }
    // Earlier versions took such a path for one of the nodes.
    let old = Project::new("old", "");
    old.write("compose.yaml", &compose(&format!("{}/data", old.path.display())))
        .deploy(&site.local())
        .await;
    assert!(
        !deploy(&site.local(), &read(old.write("compose.yaml", &compose("${DATA}")))).await.changed
    );
}
