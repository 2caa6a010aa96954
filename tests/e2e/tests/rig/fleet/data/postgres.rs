//! Queries a real PostgreSQL server in a container.

use jaco_e2e::Outcome;
use jaco_harness::{Engine, Timeout, until};

/// The user and the database of all servers in these tests.
const NAME: &str = "orders";
/// The directory of the database's files in its container.
pub(super) const DATA_DIRECTORY: &str = "/var/lib/postgresql/data";

/// Returns a service `db` that runs PostgreSQL with its data in `source`.
pub(super) fn render_postgres(source: &str) -> String {
    format!(
        "  db:\n    image: postgres:15\n    pull_policy: never\n    environment: \
         {{POSTGRES_USER: {NAME}, POSTGRES_HOST_AUTH_METHOD: trust, POSTGRES_INITDB_ARGS: --no-sync}}\n    \
         volumes: ['{source}:{DATA_DIRECTORY}']\n"
    )
}

/// A running PostgreSQL server.
pub(super) struct Postgres {
    engine: Engine,
    container: String,
    /// The user, whose database has the same name.
    user: &'static str,
}

impl Postgres {
    /// Waits until the server in a container has finished its initialization, during which it does not listen on TCP.
    pub(super) fn connect(engine: Engine, container: &str) -> Outcome<Self> {
        let server = Self { engine, container: container.to_owned(), user: NAME };
        until(Timeout::LONG, "PostgreSQL to accept connections", || {
            server.execute(&["pg_isready", "-h", "127.0.0.1"]).map_err(|error| error.to_string())
        })?;
        Ok(server)
    }

    pub(super) fn with_user(self, user: &'static str) -> Self {
        Self { user, ..self }
    }

    /// Runs SQL statements and returns their result without headings.
    pub(super) fn query(&self, sql: &str) -> Outcome<String> {
        self.execute(&["psql", "-U", self.user, "-qAtc", sql])
    }

    /// Fails if a table or an index is corrupt.
    pub(super) fn check_integrity(&self) -> Outcome {
        self.execute(&["pg_amcheck", "-U", self.user, "--heapallindexed", self.user]).map(drop)
    }

    fn execute(&self, command: &[&str]) -> Outcome<String> {
        let arguments = [&["exec", &self.container], command].concat();
        // The engine refuses a command while the container is paused for a copy.
        let result = until(Timeout::NORMAL, "the end of a pause", || {
            match self.engine.docker(&arguments) {
                Err(error) if error.to_string().contains("is paused") => Err(error.to_string()),
                result => Ok(result),
            }
        })?;
        Ok(result?)
    }
}
