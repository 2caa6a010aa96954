//! Recognizes a dump by its beginning. Pure.
//!
//! The dump decides how it is loaded, because its command may have changed since it was taken.

/// The length of the beginning that tells the formats apart.
pub(super) const HEAD_BYTES: usize = 4096;
/// The length of the comments with which a dump in SQL introduces itself.
const TITLE_BYTES: usize = 200;
/// The place of the word `ustar` in the header of a tar archive.
const TAR_MAGIC_OFFSET: usize = 257;

/// The kinds of dumps that need no `load` command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum DumpFormat {
    /// A tar archive with the files of the volume.
    Files,
    /// The output of `pg_dumpall`.
    PostgresCluster,
    /// The plain output of `pg_dump --create`.
    PostgresDatabase,
    /// An archive for `pg_restore`.
    PostgresArchive,
    /// The output of `mariadb-dump` or `mysqldump`, with its database unless it selects that itself.
    Mysql { database: Option<String> },
}

impl DumpFormat {
    pub(super) fn recognize(head: &[u8]) -> Option<Self> {
        let is_tar = head.get(TAR_MAGIC_OFFSET..).is_some_and(|rest| rest.starts_with(b"ustar"));
        if head.starts_with(b"PGDMP") || (is_tar && head.starts_with(b"toc.dat\0")) {
            return Some(Self::PostgresArchive);
        }
        if is_tar {
            // Another archive may have been made of any directory.
            return head.starts_with(b"./\0").then_some(Self::Files);
        }

        let title = String::from_utf8_lossy(&head[..head.len().min(TITLE_BYTES)]);
        let text = String::from_utf8_lossy(head);
        let creates_database = text.contains("\nCREATE DATABASE ");
        if title.contains("-- PostgreSQL database cluster dump") {
            Some(Self::PostgresCluster)
        } else if title.contains("-- PostgreSQL database dump") {
            creates_database.then_some(Self::PostgresDatabase)
        } else if title.contains("-- MariaDB dump") || title.contains("-- MySQL dump") {
            let line = text.lines().find(|line| line.starts_with("-- Host: "));
            let database = line.and_then(|line| Some(line.split_once("Database:")?.1.trim()));
            let database = database.filter(|name| !name.is_empty() && !creates_database);
            Some(Self::Mysql { database: database.map(str::to_owned) })
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{DumpFormat::*, *};

    fn begin_archive(first_entry: &str) -> String {
        format!("{first_entry:\0<257}ustar")
    }

    #[test]
    fn the_beginning_of_a_dump_tells_how_to_load_it() {
        let postgres = "--\n-- PostgreSQL database dump\n--\n";
        let mariadb = "/*M!999999\\- enable the sandbox mode */ \n-- MariaDB dump 10.19\n--\n\
                       -- Host: localhost    Database: blog\n";
        let cases = [
            ("PGDMP\x01\x0e".to_owned(), Some(PostgresArchive)),
            (begin_archive("toc.dat"), Some(PostgresArchive)),
            (begin_archive("./"), Some(Files)),
            (begin_archive("var/lib/data/"), None),
            ("--\n-- PostgreSQL database cluster dump\n".to_owned(), Some(PostgresCluster)),
            (format!("{postgres}CREATE DATABASE shop WITH"), Some(PostgresDatabase)),
            (format!("{postgres}CREATE TABLE orders"), None),
            (mariadb.to_owned(), Some(Mysql { database: Some("blog".to_owned()) })),
            (format!("{mariadb}CREATE DATABASE blog"), Some(Mysql { database: None })),
            ("REDIS0010".to_owned(), None),
            (String::new(), None),
        ];

        for (head, expected) in cases {
            assert_eq!(DumpFormat::recognize(head.as_bytes()), expected, "{head:?}");
        }
    }
}
