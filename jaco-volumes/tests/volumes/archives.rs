//! Tests tar archives against GNU tar.

use super::*;

#[test]
fn an_archive_keeps_every_kind_of_file() {
    let fixture = CopyFixture::new();
    let mut tar = Vec::new();
    fixture.fill_with_every_kind();
    jaco_volumes::write_tar(&fixture.path("volume"), fixture.0.path(), &mut tar).unwrap();
    fixture.open_mirror().unpack("v", &tar[..], None).unwrap();
    fixture.assert_same("mirror/data/v");
    fs::write(fixture.path("v.tar"), tar).unwrap();
    fixture.run("! command -v busybox || busybox tar -tf ../v.tar");
    fixture.run("mkdir ../gnu; tar -xpf ../v.tar -C ../gnu");
    assert_eq!(describe(&fixture.path("gnu")), describe(&fixture.path("volume")));
}

#[test]
fn the_name_of_an_attribute_may_contain_an_equals_sign() {
    const NAME: &str = "user.a=b%3D";
    let fixture = CopyFixture::new();
    fixture.run("touch file");
    let flags = rustix::fs::XattrFlags::empty();
    rustix::fs::setxattr(fixture.path("volume/file"), NAME, b"value", flags).unwrap();

    let mut tar = Vec::new();
    jaco_volumes::write_tar(&fixture.path("volume"), fixture.0.path(), &mut tar).unwrap();
    fixture.open_mirror().unpack("v", &tar[..], None).unwrap();
    fs::write(fixture.path("v.tar"), tar).unwrap();
    fixture.run("mkdir ../gnu; tar --xattrs -xf ../v.tar -C ../gnu");

    for file in ["mirror/data/v/file", "gnu/file"] {
        assert_eq!(rustix::fs::getxattr(fixture.path(file), NAME, &mut [0u8; 8]), Ok(5), "{file}");
    }
}

#[test]
fn archives_of_gnu_tar_are_read_in_any_order() {
    let fixture = CopyFixture::in_memory();
    fixture.run("mkdir -p a/b c; seq 9 > a/b/f; ln a/b/f c/g; truncate -s 1M s; echo >> s; find . -exec touch -d @99 {} +");
    for options in [".", "-zS .", "--posix .", "--no-recursion a/b/f c a s c/g . a/b"] {
        fixture
            .open_mirror()
            .unpack("v", &fixture.run(&format!("tar -c {options}"))[..], None)
            .unwrap();
        fixture.assert_same("mirror/data/v");
    }
}

#[test]
fn damaged_and_escaping_archives_are_refused() {
    let fixture = CopyFixture::in_memory();
    fixture.run(
        "mkdir ../host; echo secret > ../host/f; ln -s $PWD/../host link; echo own > f; ln f g",
    );
    let before = describe(&fixture.path("host"));
    for (script, cause) in [
        (":", "truncated"),
        ("seq 1000", "invalid tar archive"),
        ("tar -c f | head -c 1024", "truncated"),
        ("tar -cz f | head -c -4", "invalid tar archive"),
        ("tar -c f; tar -c g", "more data follows"),
        (r"printf '\375%s' 7zXZ", "xz"),
        ("tar -cP --xform s,^,../../../host/, f", "out of the volume"),
        ("tar -cP --xform s,^f,../../../host/f,R f g", "out of the volume"),
        ("tar -c --xform s,^f,link/f, link f", "Not a directory"),
        ("tar -c --xform s,^f,link/f,R link f g", "Not a directory"),
        ("tar -c --xform s,^link,., link f", "not a directory"),
    ] {
        let mut mirror = fixture.open_mirror();
        let error = mirror.unpack("v", &fixture.run(script)[..], None).unwrap_err().to_string();
        assert!(error.contains(cause) && mirror.root("v").is_err(), "{script}: {error}");
        assert_eq!(describe(&fixture.path("host")), before, "{script}");
    }
}
