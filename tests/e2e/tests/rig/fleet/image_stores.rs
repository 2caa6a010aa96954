//! Tests that transfers of images cost what has changed, with both image stores and with a node of the released version.

use std::{env, fs, path::Path, process::Command};

use jaco_bench::{ImageProject, count_written_bytes};
use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{
    Cluster, Engine, EngineRelease, ImageStore, NodeOptions, Process, Rig, RigOptions, Run as _,
    Stack, Timeout, busybox_image, until,
};
use serde_json::{Value, json};

use crate::stacks::named;

const MEBIBYTES: u32 = 32;

/// Deploys a project from a host through the first node, changes a line, and returns the bytes that the change makes engines write.
fn change_a_line(cluster: &Cluster, developer: usize) -> Outcome<u64> {
    let hosts = cluster.rig().hosts();
    let cli = cluster.cli(0).on_host(&hosts[developer]);
    let project = ImageProject::create(cluster, &hosts[developer], MEBIBYTES)?;
    project.deploy(&cli, &format!("first of {developer}"))?;
    let before = count_written_bytes(hosts)?;
    project.deploy(&cli, &format!("second of {developer}"))?;
    // This command line has another loopback than the engine, as with Docker Desktop.
    project.deploy(&cluster.cli(0), &format!("third of {developer}"))?;
    assert!(!hosts[developer].engine().docker(&["ps", "--all"])?.contains("jaco-relay"));
    assert!(!hosts[developer].engine().docker(&["images"])?.contains("jaco-export"));
    Ok(count_written_bytes(hosts)? - before)
}

fn assert_changes_are_cheap(fleet: &Fleet, cluster: &Cluster) -> Outcome {
    for developer in [0, 2] {
        let written = change_a_line(cluster, developer)?;
        fleet.record(&format!("bytes written for a change on host {}", developer + 1), written);
        assert!(written < u64::from(MEBIBYTES) << 20, "an engine has copied the image");
    }
    Ok(())
}

pub(crate) fn a_changed_line_costs_its_layer_and_reaches_a_released_node(
    fleet: &mut Fleet,
) -> Outcome {
    fleet.form()?;
    assert_changes_are_cheap(fleet, fleet.cluster())?;
    let Some(earlier) = env::var_os("JACO_EARLIER_JACOD") else { return Ok(()) };
    let cluster = fleet.cluster_mut();
    // The released node first takes the image from the client, and then from another node.
    for released in [0, 1] {
        cluster.clear();
        cluster.rig_mut().clear()?;
        cluster.prepare(&NodeOptions::default())?;
        cluster.node_mut(released).binaries_mut().jacod = earlier.clone().into();
        cluster.start()?;
        cluster.cli(released).run(&["cluster", "init"])?;
        cluster.join(1 - released, released)?;
        cluster.join(2, released)?;
        cluster.wait_ready(Timeout::NORMAL)?;
        change_a_line(cluster, 2)?;
    }
    Ok(())
}

pub(crate) fn containerd_passes_on_indexes_and_runs_incomplete_images(
    fleet: &mut Fleet,
) -> Outcome {
    let engine = EngineRelease::newest();
    if !engine.is_available() {
        fleet.skip("the newest engine is not unpacked");
        return Ok(());
    }
    let rig = Rig::up(&RigOptions {
        hosts: 3,
        engine: Some(engine),
        images: Some(ImageStore::Containerd),
        ..RigOptions::default()
    })?;
    let directory = rig.directory();
    let registry = rig.registry_address();
    let busybox = busybox_image(&directory)?;
    let mut cluster = Cluster::on(rig, fleet.cluster().binaries().clone());
    cluster.prepare(&NodeOptions::default())?;
    cluster.start()?;
    cluster.form()?;
    let hosts = cluster.rig().hosts();
    let cli = cluster.cli(0);
    let apply = |image: &str| -> Outcome<_> {
        let service = json!({"image": image, "stop_signal": "SIGKILL", "deploy": {"mode": "global", "update_config": {"monitor": "1s"}}});
        let stack = Stack::write(
            directory.join("app"),
            &named("app"),
            &json!({"services": {"db": service}}).to_string(),
        )?;
        Ok(cli.try_run(&["apply", &stack.manifest(), "--wait=60s"])?)
    };
    let assert_runs_with_data = |image: &str, script: &str| -> Outcome {
        let applied = apply(image)?;
        assert_eq!(applied.code, 0, "{applied:?}");
        Ok(cli.run(&["exec", "app.db.node2", "--", "sh", "-c", script]).map(drop)?)
    };
    let own = hosts[0].engine().docker(&["version", "-f", "{{.Server.Arch}}"])?;
    let layout = Layout(&directory.join("layout"), &busybox);
    let own = own.trim();

    // Without the host's loopback, the client falls back to the archive.
    for (version, client) in
        [cli.on_host(&hosts[2]), cli.with_engine(hosts[2].engine())].iter().enumerate()
    {
        let name = format!("docker.io/library/app.db:{version}");
        layout.load(hosts[2].engine(), &name, &[own, "s390x"], false)?;
        let mut push = client.command(&[
            "image",
            "push",
            &name,
            "--platform",
            &format!("linux/{own}"),
            "-ojson",
        ]);
        let pushed: Value = serde_json::from_str(&push.env_remove("DOCKER_API_VERSION").text()?)?;
        assert!(pushed["nodes"].get(1).is_some(), "{pushed}");
    }
    layout.load(hosts[0].engine(), "docker.io/library/app.db:2", &[own, "s390x"], false)?;
    assert_runs_with_data("app.db:2", "echo > /data/row")?;

    // The nodes have the layer uncompressed, so they skip the registry's blob.
    let config = json!({"version": "0.1", "http": {"addr": registry}, "storage": {"inmemory": {}}});
    fs::write(directory.join("registry.yml"), config.to_string())?;
    let _registry = Process::start(
        Command::new("docker-registry").arg("serve").arg(directory.join("registry.yml")),
        &directory.join("registry.log"),
    )?;
    for architecture in [own, "s390x"] {
        let engine = hosts[0].engine();
        let name = format!("{registry}/db:{architecture}");
        layout.load(engine, &name, &[architecture], true)?;
        until(Timeout::SHORT, "the registry", || {
            engine.docker(&["push", &name]).map_err(|error| error.to_string())
        })?;
        engine.docker(&["rmi", &name])?;
    }
    assert_runs_with_data(&format!("{registry}/db:{own}"), "test -f /data/row")?;
    let refused = apply(&format!("{registry}/db:s390x"))?;
    assert!(refused.stderr.contains("exists only for linux/s390x"), "{refused:?}");

    cluster.rig().load_image(&busybox, "busybox:rig", &["ENV PATH=/bin"])?;
    assert_changes_are_cheap(fleet, &cluster)
}

/// The directory of an OCI image layout, and the only layer of its images.
struct Layout<'a>(&'a Path, &'a Path);

impl Layout<'_> {
    fn add(&self, kind: &str, bytes: impl AsRef<[u8]>) -> Outcome<Value> {
        let bytes = bytes.as_ref();
        let blobs = self.0.join("blobs/sha256");
        let digest = jaco_model::model::Digest::of(bytes);
        fs::create_dir_all(&blobs)?;
        fs::write(blobs.join(digest.to_string()), bytes)?;
        Ok(
            json!({"mediaType": format!("application/vnd.{kind}"), "digest": format!("sha256:{digest}"), "size": bytes.len()}),
        )
    }

    fn add_document(&self, kind: &str, mut document: Value) -> Outcome<Value> {
        let kind = format!("oci.image.{kind}.v1+json");
        document["schemaVersion"] = json!(2);
        document["mediaType"] = json!(format!("application/vnd.{kind}"));
        self.add(&kind, document.to_string())
    }

    /// Loads an image with an index and an attestation, as BuildKit writes them.
    fn load(
        &self,
        engine: &Engine,
        name: &str,
        architectures: &[&str],
        compresses: bool,
    ) -> Outcome {
        let plain = self.add("oci.image.layer.v1.tar", fs::read(self.1)?)?;
        let gzip = self.add(
            "oci.image.layer.v1.tar+gzip",
            Command::new("gzip").arg("-c1").arg(self.1).output()?.stdout,
        )?;
        let describe = |(os, architecture): (&str, &str),
                        content: &Value,
                        layer: &Value|
         -> Outcome<Value> {
            let container = json!({"Cmd": ["/bin/sleep", "1000"], "Volumes": {"/data": {}}, "Labels": {"name": name}});
            let config = json!({"os": os, "architecture": architecture, "config": container, "rootfs": {"type": "layers", "diff_ids": [content["digest"]]}});
            let config = self.add("oci.image.config.v1+json", config.to_string())?;
            let mut manifest =
                self.add_document("manifest", json!({"config": config, "layers": [layer]}))?;
            manifest["platform"] = json!({"os": os, "architecture": architecture});
            Ok(manifest)
        };
        let manifests = architectures.iter().map(|architecture| {
            describe(("linux", architecture), &plain, if compresses { &gzip } else { &plain })
        });
        let mut manifests = manifests.collect::<Outcome<Vec<_>>>()?;
        let statement = self.add("in-toto+json", "{}")?;
        let mut attestation = describe(("unknown", "unknown"), &statement, &statement)?;
        attestation["annotations"] = json!({"vnd.docker.reference.type": "attestation-manifest", "vnd.docker.reference.digest": manifests[0]["digest"]});
        manifests.push(attestation);
        let mut index = self.add_document("index", json!({"manifests": manifests}))?;
        index["annotations"] = json!({"io.containerd.image.name": name});
        fs::write(
            self.0.join("index.json"),
            json!({"schemaVersion": 2, "manifests": [index]}).to_string(),
        )?;
        fs::write(self.0.join("oci-layout"), r#"{"imageLayoutVersion": "1.0.0"}"#)?;
        Command::new("sh")
            .args(["-c", "tar c * | docker load && rm -r blobs"])
            .current_dir(self.0)
            .envs(engine.environment())
            .text()?;
        Ok(())
    }
}
