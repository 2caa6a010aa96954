//! Checks that the kernel supports and does what the network of the node needs.

use std::{fs, io};

use jaco_model::model::{Check, Finding};

/// The first release with sets of concatenated ranges, which the firewall rules use.
const MIN_VERSION: (u32, u32) = (5, 6);

/// Facts that the kernel reports about itself.
#[derive(Debug)]
struct KernelFacts {
    /// The release, for example `6.1.0-18-amd64`.
    release: String,
    /// True if the kernel forwards packets.
    forwards: io::Result<bool>,
    /// True if the kernel tracks connections.
    tracks: bool,
}

/// Checks the kernel of this network namespace. `policed` is true if the node enforces firewall rules.
pub(super) fn check(needed: bool, policed: bool) -> Finding {
    if !needed {
        let why = "this node has neither networks nor a mesh";
        return Finding::skipped(Check::Kernel, "", why);
    }
    let read = |path: &str| fs::read_to_string(path).map(|text| text.trim().to_owned());
    let seen = KernelFacts {
        release: rustix::system::uname().release().to_string_lossy().into_owned(),
        forwards: read("/proc/sys/net/ipv4/ip_forward").map(|text| text == "1"),
        tracks: !policed || read("/proc/sys/net/netfilter/nf_conntrack_max").is_ok(),
    };
    judge(&seen)
}

fn judge(seen: &KernelFacts) -> Finding {
    let failed = |cause: String, fix: &str| Finding::failed(Check::Kernel, "", cause, fix);
    if parse_version(&seen.release).is_some_and(|found| found < MIN_VERSION) {
        let cause = format!("Linux {} is too old for the firewall rules", seen.release);
        return failed(cause, "use Linux 5.6 or newer");
    }
    match &seen.forwards {
        Ok(true) => {}
        Ok(false) => {
            let fix = "the repair sets it; if it is reset again, look for net.ipv4.ip_forward in \
                       /etc/sysctl.conf and /etc/sysctl.d";
            let cause = "net.ipv4.ip_forward is 0: containers reach nothing beyond their bridge";
            return failed(cause.to_owned(), fix);
        }
        Err(error) => {
            let cause = format!("net.ipv4.ip_forward cannot be read: {error}");
            return failed(cause, "mount /proc for the daemon as the shipped unit does");
        }
    }
    if !seen.tracks {
        let cause = "the kernel does not track connections, so clients get no answers";
        return failed(cause.to_owned(), "run `modprobe nf_conntrack`");
    }
    Finding::ok(Check::Kernel, "")
}

/// Returns the first two numbers of a release.
fn parse_version(text: &str) -> Option<(u32, u32)> {
    let mut numbers = text.split(|c: char| !c.is_ascii_digit()).map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

#[cfg(test)]
mod tests {
    use jaco_model::model::FindingOutcome;

    use super::*;

    fn cause(seen: &KernelFacts) -> String {
        match judge(seen).outcome {
            FindingOutcome::Failed { cause, .. } => cause,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn what_is_missing_is_named() {
        let seen = |release: &str, forwards| KernelFacts {
            release: release.to_owned(),
            forwards: Ok(forwards),
            tracks: true,
        };
        for release in ["6.1.0-18-amd64", "5.6", "5.15.167.4-microsoft-standard-WSL2", "odd"] {
            assert_eq!(judge(&seen(release, true)).outcome, FindingOutcome::Ok, "{release}");
        }
        assert!(cause(&seen("5.4.0-200-generic", true)).starts_with("Linux 5.4.0-200-generic is"));
        assert!(cause(&seen("6.1.0", false)).contains("net.ipv4.ip_forward is 0"));
        let blind = KernelFacts { tracks: false, ..seen("6.1.0", true) };
        assert!(cause(&blind).contains("does not track connections"));
        let hidden =
            KernelFacts { forwards: Err(io::ErrorKind::NotFound.into()), ..seen("6.1.0", true) };
        assert!(cause(&hidden).contains("cannot be read"));
        assert!(matches!(check(false, true).outcome, FindingOutcome::Skipped { .. }));
    }
}
