//! Tries every kind of reference with every command and every role, against the table that the manual shows.

use super::*;
use crate::{certs::self_signed, cluster::archive};

/// The callers: their description, their role and limit, and whether they have `--allow-privileged`.
const CALLERS: [(&str, Role, &str, bool); 7] = [
    ("Viewer", Role::Viewer, "", false),
    ("Limited deployer", Role::Deployer, "b-*", false),
    ("Limited admin", Role::Admin, "b-*", false),
    ("Limited, privileged", Role::Deployer, "b-*", true),
    ("Limited, may change the owner", Role::Deployer, "a-*,b-*", false),
    ("Unlimited", Role::Deployer, "", false),
    ("Unlimited, privileged", Role::Admin, "", true),
];

/// Something that a manifest of team B refers to.
struct Reference {
    title: &'static str,
    /// Its row in the manual, which it shares with the references that have the same rules.
    row: &'static str,
    /// Keys of the service, other keys of the compose file, and a route. `NAME` is the deployment, `FILE` a digest.
    manifest: [&'static str; 3],
    /// For each of [`CALLERS`], `y` if it may begin to use it.
    allowed: &'static str,
    refusal: ErrorCode,
    /// The entry of `shared_resources` that lets every deployer use it.
    shared_as: &'static str,
    /// True if every deployer may go on using it in a running deployment.
    is_kept: bool,
}

const OF_DEPLOYMENT: Reference = Reference {
    title: "",
    row: "Another deployment's volume, NFS or CIFS share, network, domain, certificate or image",
    manifest: [""; 3],
    allowed: "----yyy",
    refusal: ErrorCode::PermissionDenied,
    shared_as: "",
    is_kept: true,
};
const OF_HOST: Reference = Reference {
    row: "A volume that JACO did not create, or an image by its ID",
    allowed: "---y-yy",
    refusal: ErrorCode::PrivilegeDenied,
    ..OF_DEPLOYMENT
};
const PRIVILEGE: Reference = Reference {
    row: "A protected port, `jaco.io/host-access`, `cap_add: [SYS_TIME]` or a negative \
          `oom_score_adj`",
    allowed: "---y--y",
    ..OF_HOST
};
const HOST_CONTROL: Reference =
    Reference { row: "`privileged`, or an absolute path", is_kept: false, ..PRIVILEGE };
const FORBIDDEN: Reference = Reference {
    row: "A secret that is limited to other deployments, or a port that another deployment \
          publishes",
    allowed: "-------",
    is_kept: false,
    ..OF_DEPLOYMENT
};

const MOUNT: &str = "volumes: ['data:/data']";
const EXPORT: &str = "volumes: {data: {driver_opts: {type: nfs, o: addr=nas, device: ':/orders'}}}";
const SENT_FILE: &str =
    "volumes: [{type: bind, source: 'content:FILE', target: /a, read_only: true}]";
/// Every manifest uses the secret `db_password`. For this one, the limit of the secret excludes team B.
const SECRET: &str = "labels: [excluded]";
const PORT: &str = "ports: ['18080:80']";

const REFERENCES: [Reference; 17] = [
    Reference {
        title: "Volume of another deployment",
        manifest: [MOUNT, "volumes: {data: {external: true, name: jaco_a-app_data}}", ""],
        shared_as: "volume:a-app/data",
        ..OF_DEPLOYMENT
    },
    Reference {
        title: "NFS or CIFS share that another deployment mounts",
        manifest: [MOUNT, EXPORT, ""],
        shared_as: "volume:nas:/orders",
        ..OF_DEPLOYMENT
    },
    Reference {
        title: "Network of another deployment",
        manifest: ["networks: [backend]", "networks: {backend: {name: backend}}", ""],
        shared_as: "network:backend",
        ..OF_DEPLOYMENT
    },
    Reference {
        title: "Domain of another deployment",
        manifest: ["", "", "domain: Shop.example, path: /NAME, tls: off"],
        shared_as: "domain:shop.example",
        ..OF_DEPLOYMENT
    },
    Reference {
        title: "Certificate of another deployment",
        manifest: ["", "", "domain: NAME.pay.example, tls: '*.pay.example'"],
        shared_as: "certificate:*.pay.example",
        ..OF_DEPLOYMENT
    },
    Reference {
        title: "Image of another deployment",
        manifest: ["image: 'docker.io/library/a-app.web:1', pull_policy: never", "", ""],
        shared_as: "image:a-app.web",
        ..OF_DEPLOYMENT
    },
    Reference {
        title: "File that another deployment was sent, by its digest",
        row: "A file that was uploaded for another deployment, by its digest",
        manifest: [SENT_FILE, "", ""],
        refusal: ErrorCode::ContentMissing,
        ..OF_DEPLOYMENT
    },
    Reference {
        title: "Volume that JACO did not create",
        manifest: [MOUNT, "volumes: {data: {external: true, name: media}}", ""],
        shared_as: "volume:media",
        ..OF_HOST
    },
    Reference {
        title: "Image by its ID",
        manifest: ["image: 3f2a, pull_policy: never", "", ""],
        shared_as: "image:3f2a",
        ..OF_HOST
    },
    Reference { title: "Protected port", manifest: ["ports: ['22:22']", "", ""], ..PRIVILEGE },
    Reference {
        title: "`jaco.io/host-access`",
        manifest: ["", "networks: {default: {labels: {jaco.io/host-access: 'true'}}}", ""],
        ..PRIVILEGE
    },
    Reference {
        title: "`cap_add: [SYS_TIME]`",
        manifest: ["cap_add: [SYS_TIME]", "", ""],
        ..PRIVILEGE
    },
    Reference {
        title: "Negative `oom_score_adj`",
        manifest: ["oom_score_adj: -1000", "", ""],
        ..PRIVILEGE
    },
    Reference { title: "`privileged`", manifest: ["privileged: true", "", ""], ..HOST_CONTROL },
    Reference {
        title: "Absolute path",
        manifest: ["volumes: ['/srv/NAME:/data']", "", ""],
        ..HOST_CONTROL
    },
    Reference {
        title: "Secret that is limited to other deployments",
        manifest: [SECRET, "", ""],
        ..FORBIDDEN
    },
    Reference {
        title: "Port that another deployment publishes",
        manifest: [PORT, "", ""],
        refusal: ErrorCode::PortConflict,
        ..FORBIDDEN
    },
];

/// The commands that put content into effect. For the last four, the deployment already runs with the reference.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Command {
    DryRun,
    Apply,
    Rollback,
    Start,
    ApplyAgain,
    Scale,
    Restart,
    /// Sets a new value of a secret that the deployment uses.
    SetSecret,
}

impl Command {
    const ALL: [Self; 8] = [
        Self::DryRun,
        Self::Apply,
        Self::Rollback,
        Self::Start,
        Self::ApplyAgain,
        Self::Scale,
        Self::Restart,
        Self::SetSecret,
    ];
}

impl Reference {
    fn to_manifest(&self, deployment: &str) -> Apply {
        let file = archive("of A").0.to_string();
        let [service, rest, route] =
            self.manifest.map(|text| text.replace("NAME", deployment).replace("FILE", &file));
        let service = format!("deploy: {{replicas: 0}}, secrets: [db_password], {service}");
        let apply = manifest(
            deployment,
            &service,
            &format!("secrets: {{db_password: {{external: true}}}}\n{rest}"),
        );
        if route.is_empty() { apply } else { routed(apply, &route) }
    }

    /// Returns whether a cluster can be in the state in which a command is tried. Nobody runs with an excluded secret, and
    /// a deployment keeps its ports while it is stopped.
    fn is_possible(&self, command: Command) -> bool {
        match self.manifest[0] {
            SECRET => command <= Command::Start || command == Command::SetSecret,
            PORT => command <= Command::Rollback,
            _ => true,
        }
    }

    fn expect(&self, command: Command, caller: usize, is_shared: bool) -> Option<ErrorCode> {
        let is_allowed = match command {
            _ if CALLERS[caller].1 == Role::Viewer => return Some(ErrorCode::PermissionDenied),
            Command::SetSecret => {
                return match CALLERS[caller] {
                    (_, Role::Admin, "", _) => {
                        (self.manifest[0] == SECRET).then_some(ErrorCode::Conflict)
                    }
                    _ => Some(ErrorCode::PermissionDenied),
                };
            }
            Command::Restart => true,
            Command::ApplyAgain | Command::Scale => self.is_kept,
            // A dry run sends no files, and a deployment owns the files of its revisions.
            Command::DryRun | Command::Rollback | Command::Start => self.manifest[0] == SENT_FILE,
            Command::Apply => false,
        };
        let is_allowed = is_allowed || is_shared || self.allowed.as_bytes()[caller] == b'y';
        (!is_allowed).then_some(self.refusal)
    }
}

/// Starts a cluster in which team A has one of everything.
async fn start_with_team_a() -> Teams {
    let teams = Teams::start().await;
    let (digest, file) = archive("of A");
    teams.root.put_content(digest, file).await.unwrap();
    teams.root.import_cert(&self_signed("*.pay.example")).await.unwrap();
    teams.create_host_volume("media").await;
    let backend = format!("{MOUNT}, networks: [backend]");
    let app =
        manifest("a-app", &backend, "volumes: {data: {}}\nnetworks: {backend: {name: backend}}");
    deploy(&teams.a, routed(app, "domain: shop.example, tls: off")).await;
    teams.a.apply(manifest("a-nfs", MOUNT, EXPORT)).await.unwrap();
    let pay = manifest("a-pay", &SENT_FILE.replace("FILE", &digest.to_string()), "");
    teams.root.apply(routed(pay, "domain: a.pay.example, tls: '*.pay.example'")).await.unwrap();
    teams
}

/// Prepares a new deployment for a command as root, tries the command, and deletes the deployment.
async fn try_command(
    teams: &Teams,
    (reference, command): (&Reference, Command),
    client: &Client,
    deployment: &str,
) -> Option<ErrorCode> {
    let root = &teams.root;
    let apply = reference.to_manifest(deployment);
    let deployment = name(deployment);
    let plain = manifest(deployment.as_str(), "deploy: {replicas: 0}", "");
    let limit = if reference.manifest[0] == SECRET { "a-*" } else { "*" };
    let rival = (reference.manifest[0] == PORT).then(|| reference.to_manifest("a-port"));
    set_secret(root, "value", "*").await.unwrap();
    if command > Command::Apply {
        root.apply(apply.clone()).await.unwrap();
    }
    match command {
        Command::Rollback => {
            let allow = vec![jaco_client::Hazard::VolumeDetached];
            root.apply(Apply { allow, ..plain }).await.unwrap();
        }
        Command::Start => drop(root.stop(&deployment).await.unwrap()),
        _ => {}
    }
    if command != Command::SetSecret {
        set_secret(root, "value", limit).await.unwrap();
    }
    if let Some(rival) = &rival {
        root.apply(rival.clone()).await.unwrap();
    }
    let one = BTreeMap::from([("web".parse().unwrap(), 1)]);
    let error = match command {
        Command::DryRun => client.apply(Apply { dry_run: true, ..apply }).await.err(),
        Command::Apply | Command::ApplyAgain => client.apply(apply).await.err(),
        Command::Rollback => client.rollback(&deployment, Some(1)).await.err(),
        Command::Start => client.start(&deployment).await.err(),
        Command::Scale => client.scale(&deployment, &one).await.err(),
        Command::Restart => client.restart(&deployment, &[]).await.err(),
        Command::SetSecret => set_secret(client, "next", limit).await.err(),
    };
    for deleted in rival.map(|_| name("a-port")).into_iter().chain([deployment]) {
        if root.delete(&deleted, true).await.is_ok() {
            wait_for(root, &deleted, Goal::Removed, None).await;
        }
    }
    error.map(|error| error.code().unwrap())
}

#[tokio::test]
async fn every_reference_command_and_role_gives_the_result_of_the_table() {
    let teams = start_with_team_a().await;
    let mut clients = Vec::new();
    for (at, (_, role, deployments, allow_privileged)) in CALLERS.into_iter().enumerate() {
        let request = token(&format!("caller-{at}"), role, deployments);
        clients.push(teams.connect(&IssueToken { allow_privileged, ..request }).await);
    }
    let mut wrong = Vec::new();
    let mut tried = 0;
    for reference in &REFERENCES {
        for is_shared in
            [false, true].into_iter().filter(|is| !is || !reference.shared_as.is_empty())
        {
            let shared = if is_shared { reference.shared_as } else { "" };
            if let Err(error) = teams.root.set_setting("shared_resources", shared).await {
                wrong.push(format!("cannot share {shared:?}: {error}"));
            }
            let commands =
                Command::ALL.into_iter().filter(|command| reference.is_possible(*command));
            let callers = if is_shared { 0..2 } else { 0..CALLERS.len() };
            for (command, caller) in commands.flat_map(|c| callers.clone().map(move |at| (c, at))) {
                tried += 1;
                let deployment = format!("b-{tried}");
                let seen =
                    try_command(&teams, (reference, command), &clients[caller], &deployment).await;
                let expected = reference.expect(command, caller, is_shared);
                if seen != expected {
                    let title = reference.title;
                    let who = CALLERS[caller].0;
                    wrong.push(format!(
                        "{title}, {command:?}, {who}, {shared:?}: {seen:?}, not {expected:?}"
                    ));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{} of {tried}:\n{}", wrong.len(), wrong.join("\n"));
    teams.end().await;
}

/// Returns the manual's row for a reference.
fn format_row(reference: &Reference) -> String {
    let requirement = match reference.allowed {
        "----yyy" => "also cover that deployment",
        "---y-yy" => "be unrestricted or privileged",
        "---y--y" => "be privileged",
        "-------" => "(always refused)",
        other => panic!("the manual has no words for the callers {other}"),
    };
    let shared = if reference.shared_as.is_empty() { "no" } else { "yes" };
    let kept = if reference.is_kept { "yes" } else { "no" };

    format!("| {} | {requirement} | {shared} | {kept} |\n", reference.row)
}

#[test]
fn the_manual_shows_the_table() {
    // References that share a row but not its rules leave two rows, which the manual lacks.
    let mut rows: Vec<String> = REFERENCES.iter().map(format_row).collect();
    rows.dedup();
    let header = "| A manifest uses | The token must | Can be shared | Kept while running |";
    let table = format!("{header}\n|---|---|---|---|\n{}", rows.concat());

    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/operations/access.md");
    let page = fs::read_to_string(&path).unwrap();
    let start = page.find("| A manifest uses |").unwrap();
    let end = start + page[start..].find("\n\n").unwrap() + 1;
    if std::env::var_os("JACO_WRITE_DOCS").is_some() {
        return fs::write(&path, [&page[..start], &table, &page[end..]].concat()).unwrap();
    }
    assert_eq!(page[start..end], table, "run this test with JACO_WRITE_DOCS=1");
}
