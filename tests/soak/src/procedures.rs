//! Lists what the operator does, as commands from the manual. Each procedure leaves the
//! application running on a whole cluster.

/// Something that an operator does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "`plan` shows the commands of each")]
pub enum Procedure {
    Update,
    FailedUpdate,
    Rollback,
    Scale,
    Restart,
    Stop,
    Maintenance,
    Inspect,
    Credentials,
    RotateKey,
    TransferLeader,
    Preview,
    Move,
    Drain,
    ReplaceNode,
    Upgrade,
    Trash,
    Clone,
    StandingCopy,
    Drill,
    Restore,
    Import,
    SafetyPoint,
}

/// What clients may notice of a procedure if no fault strikes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Impact {
    /// No request fails.
    Seamless,
    /// Requests fail for a moment.
    Interruption,
    /// The application is down until the procedure ends.
    Closure,
    /// The writes between the first and the last step of the procedure are discarded.
    Rewind,
}

#[derive(Debug, Clone)]
pub(crate) enum Action {
    /// Runs `jaco` with the rest of a shell command.
    Jaco(String),
    /// Joins the cluster with the node that has this index.
    Join(usize),
    /// Checks that the deployment `rescue` has all writes from before the procedure.
    CheckRescue,
    /// Waits for a standing copy from after the start of the procedure.
    AwaitCopy,
    /// Clones the standing copy for the deployment `rescue`.
    CloneCopy,
}

#[derive(Debug, Clone)]
pub(crate) struct Step {
    pub(crate) action: Action,
    /// The rest of a `jaco` command that succeeds only while the step is in effect.
    pub(crate) proof: Option<String>,
}

pub(crate) struct Plan {
    pub(crate) impact: Impact,
    /// The index of the node on which the operator works.
    pub(crate) seat: usize,
    /// A script that prepares files and images there.
    pub(crate) preparation: String,
    pub(crate) steps: Vec<Step>,
}

/// The random choices and the facts from which a plan is made. Nodes are given by their index.
pub(crate) struct Situation {
    pub(crate) round: u32,
    pub(crate) any_node: usize,
    /// A node other than the first.
    pub(crate) later_node: usize,
    /// The command that restarts the daemon of that node.
    pub(crate) restart_command: String,
    /// A node that does not run the database.
    pub(crate) vacant_node: usize,
}

impl From<Action> for Step {
    fn from(action: Action) -> Self {
        Self { action, proof: None }
    }
}

impl Step {
    fn shown_by(self, proof: impl Into<String>) -> Self {
        Self { proof: Some(proof.into()), ..self }
    }

    /// Takes as the proof that a command succeeds, and prints no line with this pattern.
    fn removes(self, pattern: &str, command: &str) -> Self {
        self.shown_by(format!("{command} >listed; ! grep '{pattern}' listed"))
    }
}

fn jaco(arguments: impl Into<String>) -> Step {
    Action::Jaco(arguments.into()).into()
}

fn purge(deployment: &str) -> Step {
    jaco(format!("delete {deployment} --volumes --purge --wait")).removes(deployment, "ls")
}

impl Procedure {
    /// All procedures.
    pub const ALL: [Self; 23] = [
        Self::Update,
        Self::FailedUpdate,
        Self::Rollback,
        Self::Scale,
        Self::Restart,
        Self::Stop,
        Self::Maintenance,
        Self::Inspect,
        Self::Credentials,
        Self::RotateKey,
        Self::TransferLeader,
        Self::Preview,
        Self::Move,
        Self::Drain,
        Self::ReplaceNode,
        Self::Upgrade,
        Self::Trash,
        Self::Clone,
        Self::StandingCopy,
        Self::Drill,
        Self::Restore,
        Self::Import,
        Self::SafetyPoint,
    ];
    /// The procedures that store keys, programs or volumes.
    pub const STORING: [Self; 10] = [
        Self::Credentials,
        Self::RotateKey,
        Self::Move,
        Self::ReplaceNode,
        Self::Upgrade,
        Self::Trash,
        Self::StandingCopy,
        Self::Restore,
        Self::Import,
        Self::SafetyPoint,
    ];

    /// Returns whether copies with an expiry time may go: with their volume, with their node, or
    /// because a rollback uses them up.
    pub(crate) fn may_take_expiring_copies(self) -> bool {
        matches!(self, Self::Trash | Self::ReplaceNode | Self::SafetyPoint)
    }

    pub(crate) fn plan(self, situation: &Situation) -> Plan {
        let impact = match self {
            Self::RotateKey | Self::Move | Self::Drain | Self::ReplaceNode | Self::Upgrade => {
                Impact::Interruption
            }
            Self::Stop | Self::Maintenance | Self::Trash => Impact::Closure,
            Self::Restore | Self::Import | Self::SafetyPoint => Impact::Rewind,
            _ => Impact::Seamless,
        };
        let seat = match self {
            Self::Upgrade => situation.later_node,
            Self::ReplaceNode => 0,
            _ => situation.any_node,
        };

        let round = situation.round;
        let preparation = match self {
            Self::FailedUpdate => "echo VERSION=broken >next.env".to_owned(),
            Self::Upgrade => "sh publish.sh".to_owned(),
            Self::SafetyPoint => format!(
                "id=$(docker create python:3-slim); docker commit $id web:{round}; docker rm $id
                 printf 'VERSION={round}\\nIMAGE=web:{round}' >next.env"
            ),
            _ => format!("echo VERSION={round} >next.env"),
        };
        Plan { impact, seat, preparation, steps: self.list_steps(situation) }
    }

    fn list_steps(self, situation: &Situation) -> Vec<Step> {
        let Situation { round, restart_command, .. } = situation;
        let node = format!("node{}", situation.later_node + 1);
        let vacant = format!("node{}", situation.vacant_node + 1);

        let version = format!("^VERSION={round}$");
        let variables = "exec ledger/web -- env";
        let update =
            |options: &str| jaco(format!("apply ledger --env-file next.env --wait{options}"));
        let apply = jaco("apply ledger --wait");
        let back_up = jaco("volume backup ledger/data --wait");
        let drain = jaco(format!("node drain {node} --move-data --wait"));
        let rescue = [jaco("apply rescue --wait"), Action::CheckRescue.into(), purge("rescue")];

        match self {
            Self::Update => vec![update("").shown_by(format!("{variables} | grep '{version}'"))],
            Self::FailedUpdate => vec![update(" && exit 1 || true"), apply],
            Self::Rollback => {
                vec![update(""), jaco("rollback ledger --wait").removes(&version, variables)]
            }
            Self::Scale => [4, 2].map(|n| jaco(format!("scale ledger/web={n} --wait"))).into(),
            Self::Restart => vec![jaco("restart ledger/web --wait")],
            Self::Stop => vec![jaco("stop ledger --wait"), jaco("start ledger --wait")],
            Self::Maintenance => {
                vec![jaco("maintenance ledger on"), jaco("maintenance ledger off")]
            }
            Self::Inspect => vec![
                jaco("logs ledger/db --tail 5"),
                jaco("run ledger/tick -- date"),
                jaco("doctor --no-repair"),
                jaco("doctor --report bundle.json"),
                jaco("image prune"),
                jaco("backup --output cluster.tar.gz"),
            ],
            Self::Credentials => {
                let name = format!("guest-{round}");
                vec![
                    jaco(format!("token issue --name {name} --role viewer --ttl 10m"))
                        .shown_by(format!("token list | grep -w {name}")),
                    jaco(format!("secret set {name} --from-file next.env"))
                        .shown_by(format!("secret list | grep -w {name}")),
                    jaco(format!("secret delete {name}")).removes(&name, "secret list"),
                ]
            }
            Self::RotateKey => vec![jaco(format!("node rotate-key {node}"))],
            Self::TransferLeader => vec![jaco("cluster transfer-leader")],
            Self::Preview => {
                vec![
                    jaco("apply ledger --preview pr --data-from ledger --wait"),
                    purge("ledger-pr"),
                ]
            }
            // A failover may take the volume elsewhere, so its place proves nothing.
            Self::Move => vec![jaco(format!(
                "volume move ledger/data --to {vacant} --wait 2>error || grep 'already on' error \
                 || ! cat error"
            ))],
            Self::Drain => vec![drain, jaco(format!("node uncordon {node}"))],
            Self::ReplaceNode => vec![
                drain,
                back_up,
                // A forced removal also replaces the data key.
                jaco(format!("node remove {node} --force --wait")).removes(&node, "node list"),
                Step::from(Action::Join(situation.later_node))
                    .shown_by(format!("node list | grep '{node} *READY'")),
            ],
            Self::Upgrade => {
                let upgrade = format!("self-upgrade --restart-command \"{restart_command}\"");
                vec![
                    jaco(format!("{upgrade} --hold --url $PWD/later/jaco.tar.gz"))
                        .shown_by("node list -o json | grep runs.9"),
                    jaco(format!("{upgrade} --back")).removes("runs.9", "node list -o json"),
                ]
            }
            Self::Trash => vec![
                jaco("delete ledger --volumes --wait").removes("ledger", "ls"),
                jaco("volume undelete ledger").shown_by("volume inspect ledger/data"),
                apply,
            ],
            Self::Clone => [&[jaco("volume clone ledger/data rescue/data")][..], &rescue].concat(),
            Self::StandingCopy => {
                [&[Action::AwaitCopy.into(), Action::CloneCopy.into()][..], &rescue].concat()
            }
            Self::Drill => vec![back_up, jaco("protect --drill ledger")],
            Self::Restore => vec![back_up, jaco("volume restore ledger --wait")],
            Self::Import => vec![
                jaco("volume export ledger/data >data.tar"),
                jaco("volume import ledger/data --input data.tar"),
            ],
            Self::SafetyPoint => vec![
                jaco(format!("image push web:{round}")),
                update(" --safety-point"),
                jaco("rollback ledger --with-data --wait").removes(&version, variables),
            ],
        }
    }
}
