//! Shows the deleted data that nodes still have.

use jaco_client::Client;
use jaco_model::model::{Timestamp, VolumeCopy, VolumeRef};

use super::warn_if_failed;
use crate::{
    error::Error,
    output::{Output, style, table::Table},
};

const UNDELETE_HINT: &str = "`jaco volume undelete <volume>` brings a deleted volume back.";

/// Prints only the trash.
pub(crate) async fn run(client: &Client, out: &mut Output) -> Result<(), Error> {
    let trash = client.trash().await?;
    out.result(&trash, |out| {
        let table = build_table(&trash, out.now()).render(out);
        out.text(&table)
    })
}

/// Prints the trash after the list of volumes. Scripts rely on that list, so this goes to standard
/// error.
pub(super) async fn mention(client: &Client, out: &Output) {
    let trash = warn_if_failed("the trash", client.trash().await, out);
    if !trash.is_empty() {
        out.say(build_table(&trash, out.now()).render(out));
        out.say(UNDELETE_HINT);
    }
}

fn build_table(trash: &[VolumeCopy], now: Timestamp) -> Table {
    let mut table = Table::new(&["TRASH", "VOLUMES", "NODE", "AGE", "EXPIRES", "BY", "REMARK"])
        .with_optional(&["BY", "REMARK"]);
    for copy in trash {
        let cells = [
            copy.id.to_string(),
            VolumeRef::join(&copy.volumes),
            copy.node.to_string(),
            copy.taken_at.map(|at| style::age(now, at)).unwrap_or_default(),
            copy.expires_at.map(|at| format!("in {}", style::age(at, now))).unwrap_or_default(),
            copy.deleted_by.as_ref().map(ToString::to_string).unwrap_or_default(),
            copy.reason.clone().unwrap_or_default(),
        ];
        table.row(cells.map(Into::into));
    }
    table
}
