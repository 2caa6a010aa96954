//! Builds the images for the cases from the busybox of this machine.

use std::{collections::BTreeMap, fs};

use jaco_harness::{Host, Run, busybox_image_with};

use crate::error::{Result, TaskError};

/// Prints the last line of the log, then waits for a stop signal.
const REST: &str = "#!/bin/sh\n[ -n \"$QUIET\" ] || echo end\n\
                    trap 'exit 0' TERM INT\nwhile :; do sleep 86400 & wait $!; done\n";
/// Prints each argument in brackets.
const SHOW: &str = "#!/bin/sh\nfor argument; do echo \"[$argument]\"; done\nexec rest\n";
/// Fetches a page. Uses `timeout` because Debian's busybox crashes when `wget` gets a time limit.
const FETCH: &str = "#!/bin/sh\nexec timeout 3 wget -qO- \"$@\"\n";
const PASSWD: &str = "root:x:0:0:root:/root:/bin/sh\napp:x:1000:1000::/home/app:/bin/sh\n";
const GROUP: &str = "root:x:0:\napp:x:1000:\nextra:x:2000:\nmore:x:3000:app\n";

/// An image: the script that creates its files, and the instructions of `docker commit`.
struct DerivedImage {
    name: &'static str,
    script: &'static str,
    /// Some engines ignore `STOPSIGNAL` in a commit; the image then has the signal of the container.
    stop_signal: &'static str,
    instructions: &'static [&'static str],
}

/// The derived images. They contain all files of `tools:rig`.
const DERIVED: &[DerivedImage] = &[
    // Prints its arguments.
    DerivedImage {
        name: "args:rig",
        script: "mkdir /srv; ln -s /bin/show /srv/start",
        stop_signal: "SIGTERM",
        instructions: &[
            "ENTRYPOINT [\"show\"]",
            "CMD [\"of\", \"the image\"]",
            "ENV FROM=image KEEP=image",
            "WORKDIR /srv",
            "LABEL from=image keep=image",
        ],
    },
    // Contains files at the paths where volumes are mounted.
    DerivedImage {
        name: "data:rig",
        script: "mkdir -p /data/sub /own; echo of the image >/data/file; \
                 echo below >/data/sub/file; \
                 chown -R 1000:1000 /data; chmod 750 /data",
        stop_signal: "SIGTERM",
        instructions: &["CMD [\"rest\"]", "VOLUME /own"],
    },
    DerivedImage {
        name: "checked:rig",
        script: "true",
        stop_signal: "SIGUSR1",
        instructions: &[
            "CMD [\"rest\"]",
            "HEALTHCHECK --interval=1s --retries=2 CMD test -e /healthy",
        ],
    },
    DerivedImage {
        name: "user:rig",
        script: "mkdir -p /home/app; chown 1000:1000 /home/app",
        stop_signal: "SIGTERM",
        instructions: &["CMD [\"rest\"]", "USER app", "EXPOSE 8080"],
    },
];

/// Loads all images into the engine of a host.
pub(super) fn load_case_images(host: &Host) -> Result<()> {
    let directory = host.directory().join("images");
    fs::create_dir_all(&directory).map_err(|source| TaskError::File {
        operation: "create",
        path: directory.display().to_string(),
        source,
    })?;
    let files = [
        ("/bin/rest", REST),
        ("/bin/fetch", FETCH),
        ("/bin/show", SHOW),
        ("/etc/passwd", PASSWD),
        ("/etc/group", GROUP),
    ];
    let files = files.map(|(path, text)| (path.to_owned(), text.to_owned()));
    let applets = std::process::Command::new("busybox").arg("--list").text()?;
    let link = |applet: &str| (format!("/bin/{applet}"), "busybox".to_owned());
    let links: BTreeMap<String, String> =
        applets.lines().filter(|applet| *applet != "busybox").map(link).collect();
    let tar = busybox_image_with(&directory, &BTreeMap::from(files), &links)?;
    let engine = host.engine();
    engine.import(&tar, "tools:rig", &["ENV PATH=/bin", "CMD [\"rest\"]"])?;
    for image in DERIVED {
        let maker = image.name.replace(':', "-");
        let options = ["--network", "none", "--name", &maker, "--stop-signal", image.stop_signal];
        let command = ["tools:rig", "sh", "-c", image.script];
        engine.docker(&[&["run"], &options[..], &command].concat())?;
        let mut commit = vec!["commit"];
        commit.extend(image.instructions.iter().flat_map(|instruction| ["-c", *instruction]));
        commit.extend([maker.as_str(), image.name]);
        engine.docker(&commit)?;
        engine.docker(&["rm", "-v", &maker])?;
    }
    Ok(())
}
