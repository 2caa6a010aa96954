//! Tests that commands in a project's directory reach the deployment that the user means, and keep its data.

use std::io::Cursor;

use jaco_client::testing::pb;

use super::{jaco_with, laptop::Laptop, shop};

const COMPOSE: &str = "services: {web: {image: 'web:${TAG:-0}', depends_on: [db]}, db: {image: db}, \
                       mail_worker: {image: worker}, debug: {image: debug, profiles: [tools]}}";

#[tokio::test]
async fn a_project_name_that_contradicts_jaco_yaml_changes_nothing() {
    let laptop = Laptop::with_compose(COMPOSE);
    laptop.write("jaco.yaml", "deployment: production");
    laptop.write("staging.env", "COMPOSE_PROJECT_NAME=staging");
    for command in ["apply", "up -d", "down -v", "stop", "exec web true"] {
        laptop
            .check(&format!("COMPOSE_PROJECT_NAME=staging jaco {command}"), 1, "-p staging")
            .await;
        laptop.check(&format!("jaco --env-file staging.env {command}"), 1, "-p staging").await;
    }
    laptop.write(".env", "COMPOSE_PROJECT_NAME=staging");
    laptop.check("jaco down -v", 1, "-p staging").await;
    assert_eq!(laptop.fake.calls(), [""; 0]);
    laptop.check("jaco apply", 0, "warning: using deployment production").await;
    laptop.check("jaco status production", 0, "ACTIVE").await;
    laptop.check("jaco logs web", 1, "-p staging").await;
    laptop.check("jaco -p production up -d", 0, "Applied").await;
    let project = laptop.fake.read(|t| t.last_apply.clone().unwrap().compose_project);
    assert_eq!(project, "staging", "the cluster can warn about that project's volumes");
}

#[tokio::test]
async fn a_given_file_whose_name_contradicts_jaco_yaml_changes_nothing() {
    let laptop = Laptop::with_compose(COMPOSE);
    laptop.write("jaco.yaml", "deployment: production");
    laptop.write("staging.yaml", "name: staging");
    let jaco = "jaco -f compose.yaml -f staging.yaml";
    for command in ["up -d", "down -v", "apply"] {
        laptop.check(&format!("{jaco} {command}"), 1, "-p staging").await;
    }
    assert_eq!(laptop.fake.calls(), [""; 0]);
    laptop.check(&format!("{jaco} -p staging up -d"), 0, "Created deployment staging").await;
}

#[tokio::test]
async fn a_renamed_project_does_not_adopt_the_volumes_of_the_original() {
    let laptop = Laptop::with_compose(COMPOSE);
    laptop.write("jaco.yaml", "deployment: production");
    laptop
        .check("jaco -p my_test up -d", 0, "Created deployment my-test on the local cluster.")
        .await;
    assert_eq!(laptop.fake.read(|t| t.last_apply.clone().unwrap().compose_project), "my-test");
    laptop.check("jaco -p my_test restart web", 0, "Restarting my-test/web").await;
    laptop.check("jaco up -p ''", 2, "invalid value").await;
}

#[tokio::test]
async fn a_file_in_another_directory_does_not_replace_this_project() {
    let laptop = Laptop::with_compose(COMPOSE);
    laptop.write("jaco.yaml", "deployment: production");
    laptop.write("../blog/compose.yaml", COMPOSE);
    laptop.check("jaco -f ../blog/compose.yaml up -d", 2, "may be another project").await;
    laptop.check("jaco validate . -f ../blog/compose.yaml", 0, "production is valid").await;
    laptop.write("../blog/jaco.yaml", "deployment: news");
    laptop.check("jaco -f ../blog/compose.yaml up -d", 0, "Created deployment news").await;
}

#[tokio::test]
async fn env_files_replace_the_default_and_profiles_add_services() {
    let laptop = Laptop::with_compose(COMPOSE);
    laptop.write(".env", "TAG=default\nCOMPOSE_PROJECT_NAME=other\nCOMPOSE_FILE=absent.yaml");
    laptop.write("a.env", "TAG=a");
    laptop.write("b.env", "TAG=${TAG}b");
    let line = "jaco --env-file a.env apply --env-file b.env --profile tools";
    laptop.check(line, 0, "Created deployment shop").await;
    assert_eq!(laptop.sent_services()["web"]["image"], "web:ab");
    laptop.check("jaco status shop/debug", 0, "debug").await;
    laptop.check("TAG=shell jaco validate --print --env-file a.env", 0, "web:shell").await;
    laptop.check("jaco apply --env-file absent.env", 1, "absent.env cannot be read").await;
}

#[tokio::test]
async fn a_deployment_takes_precedence_over_a_service_with_its_name() {
    let laptop = Laptop::with_compose(COMPOSE);
    laptop
        .check(
            "jaco apply && jaco restart web mail_worker",
            0,
            "Restarting shop/web, shop/mail_worker",
        )
        .await;
    laptop.check("jaco apply -p web && jaco restart web", 0, "Restarting web (").await;
    laptop.check("jaco stop web db", 2, "not all services of one deployment").await;
    laptop.check("jaco -p shop restart web", 0, "Restarting shop/web").await;
    laptop.check("jaco scale web=2", 0, "Scaled shop: web to 2").await;
    laptop.check("cd .. && jaco stop", 2, "no deployment is named").await;
}

#[tokio::test]
async fn down_deletes_only_with_its_own_volumes_option() {
    let laptop = Laptop::with_compose(COMPOSE);
    laptop.check("jaco down", 0, "warning: there is no deployment shop").await;
    laptop.check("jaco apply", 0, "Created").await;
    for line in ["jaco down", "jaco -v down", "jaco down --verbose --remove-orphans"] {
        laptop.check(line, 0, "Volumes and history are kept").await;
    }
    laptop.check("jaco down -v web", 2, "jaco stop web").await;
    laptop.write("../other/shop/compose.yaml", "services: {wiki: {image: wiki}}");
    laptop.check("cd ../other/shop && jaco down -v", 1, "none of its services").await;
    laptop.check("jaco start web", 1, "run `jaco start shop`").await;
    laptop.check("jaco up -d web", 1, "also change or start mail_worker,").await;
    laptop.check("jaco up -d && jaco ls", 0, "ACTIVE").await;
    assert!(!laptop.has_called("delete"));
    laptop.check("jaco down -v", 0, "Deleting shop").await;
    assert!(laptop.has_called("delete shop true"));
}

#[tokio::test]
async fn down_lists_the_volumes_and_asks_before_it_deletes_them() {
    let fake = shop();
    let name = "jaco_shop_db".into();
    let node = "node-a".into();
    let deployment = "shop".into();
    fake.edit(|t| {
        t.volumes = vec![pb::VolumeSummary { name, node, deployment, ..Default::default() }]
    });
    let text = jaco_with(&fake, &["down", "-v", "-p", "shop"], |out| {
        out.answers = Some(Box::new(Cursor::new("\n")))
    })
    .await;
    assert!(
        text.contains("deletes all data in shop/db") && text.contains("was not deleted"),
        "{text}"
    );
    assert!(!fake.calls().iter().any(|call| call.starts_with("delete")));
}

#[tokio::test]
async fn up_with_a_service_never_changes_another() {
    let laptop = Laptop::with_compose(COMPOSE);
    laptop.check("jaco apply", 0, "Created").await;
    let fields = vec![pb::FieldChange {
        path: "image".into(),
        old: Some("db:1".into()),
        new: Some("db:2".into()),
    }];
    let change = pb::ChangeKind::Changed.into();
    laptop.fake.edit(|t| {
        t.differences =
            vec![pb::Difference { change, subject: "service db".into(), fields, effect: None }]
    });
    laptop.check("jaco pull", 0, "db:1 → db:2").await;
    laptop.check("jaco pull web", 0, "no new images").await;
    laptop.check("jaco up -d --no-deps web", 1, "also change or start db,").await;
    laptop.check("jaco up -d debug", 1, "--profile").await;
    laptop.check("jaco up -d web", 0, "Applied revision: 2").await;
}
