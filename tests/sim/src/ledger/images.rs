//! Knows what the images of databases do to their files, and which must not meet them. Pure.
//!
//! Each major version migrates the files that it finds, and some builds ruin them.

use std::collections::{BTreeMap, BTreeSet};

use super::files::Write;
use crate::invariants::{Checked, require};

/// The images that have written, and what the operator has decided about them.
#[derive(Debug, Default)]
pub(crate) struct ImageLedger {
    /// The digests of the builds that ruin the files of any other build.
    ruinous: BTreeSet<String>,
    /// The digests whose updates the operator has rolled back.
    rejected: BTreeSet<String>,
    authors: BTreeMap<Write, String>,
    /// The image that the database of each application ran last.
    running: BTreeMap<String, String>,
    /// The applications whose operator has accepted an older image.
    downgraded: BTreeSet<String>,
    /// The last write before each ruin.
    pub(crate) ruined: Vec<Write>,
}

fn parse_major(image: &str) -> Option<u32> {
    let (_, tag) = image.split('@').next()?.rsplit_once(':')?;
    tag.parse().ok()
}

/// An image from another node has its digest in its tag.
fn is_among(image: &str, digests: &BTreeSet<String>) -> bool {
    digests.iter().any(|digest| image.ends_with(digest.trim_start_matches("sha256:")))
}

impl ImageLedger {
    pub(crate) fn add_ruinous(&mut self, digest: &str) {
        self.ruinous.insert(digest.to_owned());
    }

    pub(crate) fn reject(&mut self, digest: &str) {
        self.rejected.insert(digest.to_owned());
    }

    /// Lets any image start on the data of an application, until [`Self::close`].
    pub(crate) fn open(&mut self, application: &str) {
        self.downgraded.insert(application.to_owned());
        self.rejected.clear();
    }

    pub(crate) fn close(&mut self, application: &str) {
        self.downgraded.remove(application);
    }

    /// Expects nothing of the next images, because what was known may be gone with the data.
    pub(crate) fn forget(&mut self) {
        self.running.clear();
        self.rejected.clear();
    }

    /// Checks the image of a database that finds a write. Returns whether it ruins the files.
    pub(super) fn check_start(
        &mut self,
        application: &str,
        image: &str,
        found: Option<Write>,
    ) -> Checked<bool> {
        let previous = self.running.insert(application.to_owned(), image.to_owned());
        let author = found.and_then(|found| self.authors.get(&found));
        let Some(author) = author.filter(|author| *author != image) else { return Ok(false) };

        require(!is_among(image, &self.rejected), "a rejected build stays away", || {
            format!("{image} starts on the data of {application} again")
        })?;

        // An operator may also give a running database newer data.
        let is_new = previous.is_some_and(|previous| parse_major(&previous) != parse_major(image));
        let is_older = parse_major(image).is_some_and(|own| Some(own) < parse_major(author));
        let is_unasked = is_new && is_older && !self.downgraded.contains(application);
        require(!is_unasked, "no older image starts on migrated data unasked", || {
            format!("{image} starts on what {author} has written")
        })?;

        let ruins = is_among(image, &self.ruinous);
        self.ruined.extend(found.filter(|_| ruins));
        Ok(ruins)
    }

    pub(super) fn set_author(&mut self, write: Write, image: &str) {
        self.authors.insert(write, image.to_owned());
    }
}
