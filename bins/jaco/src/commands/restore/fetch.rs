//! Finds the newest backup of a cluster in a bucket or a directory.

use std::{
    collections::BTreeSet,
    fs,
    io::Write as _,
    path::{Path, PathBuf},
};

use jaco_model::model::{BackupBucket, BackupTarget, ClusterId};
use jaco_s3::{AccessKey, BucketClient, ListDepth, StoreError};
use tempfile::NamedTempFile;

use crate::{args::access_key, error::Error, output::Output};

const SUFFIX: &str = ".tar.gz";

/// A backup on this host.
pub(super) enum FetchedBackup {
    Found(PathBuf),
    Downloaded(NamedTempFile),
}

impl FetchedBackup {
    pub(super) fn path(&self) -> &Path {
        match self {
            Self::Found(path) => path,
            Self::Downloaded(file) => file.path(),
        }
    }
}

/// Returns the cluster of a file that a schedule has written: `<cluster>-<time>.tar.gz`.
fn identify_cluster(file: &str) -> Option<ClusterId> {
    file.strip_suffix(SUFFIX)?.rsplit_once('-')?.0.parse().ok()
}

/// Chooses the newest backup among the files of a target.
fn choose_newest(target: &BackupTarget, files: Vec<String>) -> Result<String, Error> {
    let clusters: BTreeSet<_> = files.iter().filter_map(|file| identify_cluster(file)).collect();
    // The names of one cluster sort by time.
    let newest_of = |cluster: &ClusterId| {
        files.iter().filter(|file| identify_cluster(file) == Some(*cluster)).max().cloned()
    };

    match &Vec::from_iter(clusters.iter().filter_map(newest_of))[..] {
        [only] => Ok(only.clone()),
        [] => Err(Error::refused(
            format!("{target} has no backup of a cluster"),
            "name the target as it was in the setting `backup_target`, with its directory",
        )),
        several => Err(Error::refused(
            format!("{target} has backups of several clusters: {}", several.join(", ")),
            format!("name one of these files: `--from {}`", target.join(&several[0])),
        )),
    }
}

/// Returns the newest backup at a target, or the file that the target names.
pub(super) async fn fetch_newest(
    target: &BackupTarget,
    out: &Output,
) -> Result<FetchedBackup, Error> {
    let directory = match target {
        BackupTarget::Bucket(bucket) => return download(bucket, out).await,
        BackupTarget::Directory(path) if path.ends_with(SUFFIX) => {
            return Ok(FetchedBackup::Found(path.into()));
        }
        BackupTarget::Directory(path) => Path::new(path),
    };

    let entries = fs::read_dir(directory).map_err(|source| Error::Local {
        operation: "read",
        path: directory.into(),
        source,
    })?;
    let files = entries.flatten().map(|entry| entry.file_name().display().to_string());
    let path = directory.join(choose_newest(target, files.collect())?);
    out.say(&format!("Using {}", path.display()));
    Ok(FetchedBackup::Found(path))
}

async fn download(bucket: &BackupBucket, out: &Output) -> Result<FetchedBackup, Error> {
    let key = access_key::read_variables().map_or_else(|| access_key::ask(out), Ok)?;
    let mut bucket = bucket.clone();
    let mut named = None;
    if bucket.prefix.ends_with(SUFFIX) {
        let (directory, file) = bucket.prefix.rsplit_once('/').unwrap_or(("", &bucket.prefix));
        named = Some(file.to_owned());
        bucket.prefix = directory.to_owned();
    }

    let (client, files) = match list(&bucket, false, &key, out).await? {
        Ok(found) => found,
        // The setting that says how the store wants to be addressed is in the backup.
        Err(first) => list(&bucket, true, &key, out).await?.map_err(|_| refuse(&first))?,
    };
    let target = BackupTarget::Bucket(bucket.clone());
    let name = named.map_or_else(|| choose_newest(&target, files), Ok)?;

    out.say(&format!("Downloading {}", bucket.url_of(&name)));
    let content = client.download(&name, None).await.map_err(|error| refuse(&error))?;
    let file = write_temporary(&content).map_err(|source| Error::Local {
        operation: "write",
        path: std::env::temp_dir(),
        source,
    })?;
    Ok(FetchedBackup::Downloaded(file))
}

fn write_temporary(content: &[u8]) -> std::io::Result<NamedTempFile> {
    let mut file = NamedTempFile::new()?;
    file.write_all(content)?;
    Ok(file)
}

/// Connects to a bucket, and lists its files. The inner error is the store's.
async fn list(
    bucket: &BackupBucket,
    is_host_style: bool,
    key: &str,
    out: &Output,
) -> Result<Result<(BucketClient, Vec<String>), StoreError>, Error> {
    let key = AccessKey::parse(key.as_bytes()).ok_or_else(|| {
        let hint = "set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
        Error::usage("the access key of the bucket is incomplete", hint)
    })?;

    let now = out.now();
    let listing = async {
        let client = BucketClient::new(bucket.clone(), is_host_style, key, move || now)?;
        let files = client.list("", ListDepth::OneLevel).await?;
        Ok((client, files.into_keys().collect()))
    };
    Ok(listing.await)
}

fn refuse(error: &StoreError) -> Error {
    Error::refused(error.to_string(), "check the address of the bucket, and its access key")
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: &str = "0f0e0d0c-0b0a-4009-8807-060504030201";
    const SECOND: &str = "1f0e0d0c-0b0a-4009-8807-060504030201";

    fn choose(files: &[String]) -> Result<String, String> {
        let target = BackupTarget::Directory("/backups".to_owned());
        choose_newest(&target, files.to_vec()).map_err(|error| error.to_string())
    }

    #[test]
    fn the_newest_backup_is_taken_unless_clusters_share_the_target() {
        let newest = format!("{FIRST}-20261230T033000Z.tar.gz");
        let older = format!("{FIRST}-20261229T033000Z.tar.gz");
        let mut files = vec![FIRST.to_owned(), "notes.tar.gz".to_owned()];
        assert_eq!(choose(&files).unwrap_err(), "/backups has no backup of a cluster");

        files.extend([newest.clone(), older]);
        assert_eq!(choose(&files), Ok(newest));

        files.push(format!("{SECOND}-20270101T033000Z.tar.gz"));
        assert!(choose(&files).unwrap_err().contains("several clusters"));
    }
}
