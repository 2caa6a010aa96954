//! Chooses the device that provides the mesh of this node.
//!
//! Input is the mode that the operator configured and the facilities of the machine. Output is the kind of device with
//! the reason, or everything that is missing with its remedy. [`choose`] decides and is pure. [`probe`] only reads.
//! [`open`] does both.

use std::{fmt, fs::OpenOptions, io, str::FromStr, sync::Arc};

use rustix::thread::CapabilitySet;

use super::{MeshDevice, MeshKind};
use crate::NetError;

/// The setting `mesh` in `jacod.yaml`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum MeshMode {
    /// WireGuard in the kernel only.
    Kernel,
    /// WireGuard in this process only.
    Userspace,
    /// WireGuard in the kernel, or in this process if the kernel does not support it.
    #[default]
    Auto,
    /// No mesh.
    Off,
}

/// The text is not a [`MeshMode`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the mesh mode must be kernel, userspace, auto or off")]
pub struct InvalidMeshMode;

impl MeshMode {
    const NAMES: [(Self, &'static str); 4] = [
        (Self::Kernel, "kernel"),
        (Self::Userspace, "userspace"),
        (Self::Auto, "auto"),
        (Self::Off, "off"),
    ];
}

impl fmt::Display for MeshMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = Self::NAMES.iter().find(|(mode, _)| mode == self);
        f.write_str(name.map_or("", |(_, name)| name))
    }
}

impl FromStr for MeshMode {
    type Err = InvalidMeshMode;

    fn from_str(text: &str) -> Result<Self, InvalidMeshMode> {
        let found = Self::NAMES.iter().find(|(_, name)| *name == text);
        found.map(|(mode, _)| *mode).ok_or(InvalidMeshMode)
    }
}

/// The facilities of the machine and of this build.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Facilities {
    /// True if this process may change interfaces.
    pub net_admin: bool,
    /// The reason why the kernel's WireGuard is not available; `None` if it is.
    pub kernel: Option<Missing>,
    /// The reason why TUN interfaces are not available; `None` if they are.
    pub tun: Option<Missing>,
}

/// A facility that the mesh needs and that is missing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Missing {
    /// The process may not create interfaces.
    #[error("the capability CAP_NET_ADMIN is missing: run jacod as root, or grant it")]
    NetAdmin,
    /// The kernel does not support WireGuard.
    #[error(
        "the kernel does not support WireGuard ({0}): run `modprobe wireguard`, \
         or set `mesh: userspace`"
    )]
    WireGuard(String),
    /// There is no TUN device.
    #[error(
        "cannot open /dev/net/tun ({0}): run `modprobe tun`; in a container, pass the device to it"
    )]
    Tun(String),
    /// This build does not contain the device.
    #[error("this binary was built without the feature `{0}`")]
    Feature(&'static str),
}

/// The reason for the choice of a mesh device.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason {
    /// The operator configured it.
    Configured,
    /// The kernel supports WireGuard, which is the fastest device.
    KernelOffersIt,
    /// The kernel's WireGuard is not available for this reason.
    NotTheKernel(Missing),
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Configured => f.write_str("configured"),
            Self::KernelOffersIt => f.write_str("the kernel supports WireGuard"),
            Self::NotTheKernel(missing) => missing.fmt(f),
        }
    }
}

/// The chosen device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Choice {
    /// The kind of device; `None` if the mesh is off.
    pub kind: Option<MeshKind>,
    /// The reason for the choice.
    pub reason: Reason,
}

/// The configured kind of mesh is not available on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NoMesh {
    /// The configured mode.
    pub mode: MeshMode,
    /// All missing facilities; never empty.
    pub missing: Vec<Missing>,
}

impl fmt::Display for NoMesh {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the mesh is not available on this node (`mesh: {}`)", self.mode)?;
        for missing in &self.missing {
            write!(f, "; {missing}")?;
        }
        Ok(())
    }
}

impl std::error::Error for NoMesh {}

/// Chooses the kind of mesh device.
///
/// # Errors
/// No device that the mode allows is available.
pub fn choose(mode: MeshMode, offered: &Facilities) -> Result<Choice, NoMesh> {
    let no_net_admin = (!offered.net_admin).then_some(Missing::NetAdmin);
    let missing_for = |facility: &Option<Missing>| -> Vec<Missing> {
        no_net_admin.iter().chain(facility).cloned().collect()
    };
    let kernel = missing_for(&offered.kernel);
    let userspace = missing_for(&offered.tun);
    let choice = |kind, reason| Ok(Choice { kind: Some(kind), reason });
    match mode {
        MeshMode::Off => Ok(Choice { kind: None, reason: Reason::Configured }),
        MeshMode::Kernel if kernel.is_empty() => choice(MeshKind::Kernel, Reason::Configured),
        MeshMode::Kernel => Err(NoMesh { mode, missing: kernel }),
        MeshMode::Userspace if userspace.is_empty() => {
            choice(MeshKind::Userspace, Reason::Configured)
        }
        MeshMode::Userspace => Err(NoMesh { mode, missing: userspace }),
        MeshMode::Auto => match (kernel.into_iter().next(), userspace.is_empty()) {
            (None, _) => choice(MeshKind::Kernel, Reason::KernelOffersIt),
            (Some(why), true) => choice(MeshKind::Userspace, Reason::NotTheKernel(why)),
            (Some(_), false) => {
                let facilities = no_net_admin.iter().chain(&offered.kernel).chain(&offered.tun);
                Err(NoMesh { mode, missing: facilities.cloned().collect() })
            }
        },
    }
}

/// Reads the facilities of the machine. This loads the kernel module of WireGuard if there is one.
pub async fn probe() -> Facilities {
    let capabilities = rustix::thread::capabilities(None);
    Facilities {
        net_admin: capabilities.is_ok_and(|sets| sets.effective.contains(CapabilitySet::NET_ADMIN)),
        kernel: check_kernel().await,
        tun: check_tun(),
    }
}

#[cfg(feature = "kernel")]
async fn check_kernel() -> Option<Missing> {
    let available = super::kernel::probe().await;
    available.err().map(|error| Missing::WireGuard(error.to_string()))
}

#[cfg(not(feature = "kernel"))]
async fn check_kernel() -> Option<Missing> {
    Some(Missing::Feature("kernel"))
}

fn check_tun() -> Option<Missing> {
    if !cfg!(feature = "userspace") {
        return Some(Missing::Feature("userspace"));
    }
    let opened: io::Result<_> = OpenOptions::new().read(true).write(true).open("/dev/net/tun");
    opened.err().map(|error| Missing::Tun(error.to_string()))
}

/// Opens the mesh device of this node and returns it with the reason for the choice. There is no device if the mesh is
/// off.
///
/// # Errors
/// No device that the mode allows is available.
pub async fn open(
    mode: MeshMode,
    interface: &str,
) -> Result<(Option<Arc<dyn MeshDevice>>, Choice), NetError> {
    let choice = choose(mode, &probe().await)?;
    let device: Option<Arc<dyn MeshDevice>> = match choice.kind {
        #[cfg(feature = "kernel")]
        Some(MeshKind::Kernel) => Some(Arc::new(super::KernelMesh::named(interface))),
        #[cfg(feature = "userspace")]
        Some(MeshKind::Userspace) => Some(Arc::new(super::UserspaceMesh::named(interface))),
        _ => None,
    };
    Ok((device, choice))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NO_WIREGUARD: fn() -> Missing = || Missing::WireGuard("No such file".to_owned());
    const NO_TUN: fn() -> Missing = || Missing::Tun("No such file".to_owned());

    fn offers(kernel: Option<Missing>, tun: Option<Missing>) -> Facilities {
        Facilities { net_admin: true, kernel, tun }
    }

    fn chosen(
        mode: MeshMode,
        offered: &Facilities,
    ) -> Result<(Option<MeshKind>, Reason), Vec<Missing>> {
        choose(mode, offered).map(|c| (c.kind, c.reason)).map_err(|none| none.missing)
    }

    #[test]
    fn the_kernel_is_taken_when_it_can_be_had() {
        let all = offers(None, None);
        let kernel = Some(MeshKind::Kernel);
        assert_eq!(chosen(MeshMode::Auto, &all), Ok((kernel, Reason::KernelOffersIt)));
        assert_eq!(chosen(MeshMode::Kernel, &all), Ok((kernel, Reason::Configured)));
        assert_eq!(
            chosen(MeshMode::Userspace, &all),
            Ok((Some(MeshKind::Userspace), Reason::Configured))
        );
        assert_eq!(chosen(MeshMode::Auto, &offers(None, Some(NO_TUN()))).unwrap().0, kernel);
    }

    #[test]
    fn auto_falls_back_and_says_why() {
        let reason = Reason::NotTheKernel(NO_WIREGUARD());
        let offered = offers(Some(NO_WIREGUARD()), None);
        assert_eq!(chosen(MeshMode::Auto, &offered), Ok((Some(MeshKind::Userspace), reason)));
        assert_eq!(chosen(MeshMode::Kernel, &offered), Err(vec![NO_WIREGUARD()]));
    }

    #[test]
    fn everything_that_is_missing_is_named() {
        let nothing =
            Facilities { net_admin: false, kernel: Some(NO_WIREGUARD()), tun: Some(NO_TUN()) };
        let all = vec![Missing::NetAdmin, NO_WIREGUARD(), NO_TUN()];
        assert_eq!(chosen(MeshMode::Auto, &nothing), Err(all));
        let unprivileged = Facilities { net_admin: false, ..offers(None, None) };
        for mode in [MeshMode::Auto, MeshMode::Kernel, MeshMode::Userspace] {
            assert_eq!(chosen(mode, &unprivileged), Err(vec![Missing::NetAdmin]), "{mode}");
        }
        let message = choose(MeshMode::Kernel, &nothing).unwrap_err().to_string();
        assert!(
            message.contains("CAP_NET_ADMIN") && message.contains("modprobe wireguard"),
            "{message}"
        );
    }

    #[test]
    fn off_needs_nothing() {
        let nothing = Facilities::default();
        assert_eq!(chosen(MeshMode::Off, &nothing), Ok((None, Reason::Configured)));
    }

    #[test]
    fn modes_have_the_names_of_the_configuration() {
        for name in ["kernel", "userspace", "auto", "off"] {
            assert_eq!(name.parse::<MeshMode>().unwrap().to_string(), name);
        }
        assert_eq!("on".parse::<MeshMode>(), Err(InvalidMeshMode));
    }
}
