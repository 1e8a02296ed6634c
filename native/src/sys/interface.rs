//! A TAP device: the guest's network interface as the host sees it.
//!
//! Source: Linux Documentation/networking/tuntap.rst, netdevice(7), `include/uapi/linux/if_bridge.h`.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::atomic::{AtomicU32, Ordering};

use libc::{IFF_NO_PI, IFF_TAP, IFF_UP, IFF_VNET_HDR, ifreq};
use linux_raw_sys::ioctl::{
    SIOCGIFFLAGS, SIOCGIFHWADDR, SIOCGIFINDEX, SIOCGIFMTU, SIOCSIFFLAGS, SIOCSIFHWADDR, SIOCSIFMTU,
    TUNSETIFF, TUNSETOFFLOAD, TUNSETSNDBUF, TUNSETVNETHDRSZ,
};
use linux_raw_sys::net::IFNAMSIZ;
use rustix::fs::{Mode, OFlags};
use rustix::ioctl::{IntegerSetter, Opcode, Updater, ioctl};
use rustix::net::{AddressFamily, SocketFlags, SocketType};

const NAME_BYTES: usize = IFNAMSIZ as usize;
/// The largest MTU that Linux accepts for a TAP device.
pub const MTU_MAX: u32 = 65_521;
/// Size of the `virtio_net_hdr` with which `IFF_VNET_HDR` prefixes each frame.
const VNET_HEADER_BYTES: i32 = 10;
/// From `linux/sockios.h`. `linux-raw-sys` lacks it.
const SIOCBRADDIF: Opcode = 0x89A2;

/// A view of [`ifreq`] that needs no `unsafe` to read the union. `value` holds flags, an index, an MTU or the start of a
/// hardware address.
#[repr(C)]
#[derive(Clone, Copy)]
struct Request {
    name: [u8; NAME_BYTES],
    value: i32,
    padding: [u8; 20],
}
const _: () = assert!(size_of::<Request>() == size_of::<ifreq>());

impl Request {
    fn named(name: &str) -> io::Result<Self> {
        if name.is_empty() || name.len() >= NAME_BYTES || name.contains(['/', '\0', '%']) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("{name:?} is not an interface name (1 to 15 characters)"),
            ));
        }
        let mut bytes = [0; NAME_BYTES];
        bytes[..name.len()].copy_from_slice(name.as_bytes());
        Ok(Self {
            name: bytes,
            value: 0,
            padding: [0; 20],
        })
    }

    fn call<const OPCODE: Opcode>(&mut self, descriptor: impl AsFd) -> io::Result<()> {
        // SAFETY: every opcode used in this file takes a struct ifreq, whose size is asserted above.
        unsafe { ioctl(descriptor, Updater::<OPCODE, Self>::new(self)) }?;
        Ok(())
    }
}

/// An open TAP or macvtap device. A TAP device disappears with its descriptor.
#[derive(Debug)]
pub struct Tap {
    device: OwnedFd,
    name: String,
    offloads: AtomicU32,
}

impl Tap {
    /// Makes the TAP device `name` and leaves it down. Reads and writes do not block.
    /// Without `mtu` it inherits the MTU of `bridge`, because a port with a smaller MTU would lower that of the bridge.
    ///
    /// # Errors
    /// An error that names the failed step, the interface and the remedy.
    pub fn create(name: &str, bridge: Option<&str>, mtu: Option<u16>) -> io::Result<Self> {
        let device = rustix::fs::open(
            "/dev/net/tun",
            OFlags::RDWR | OFlags::CLOEXEC | OFlags::NONBLOCK,
            Mode::empty(),
        )
        .map_err(|error| {
            explain("cannot open /dev/net/tun (modprobe tun)".to_owned())(error.into())
        })?;
        let tap = Self::configure(device, name)?;
        let control = control_socket()?;
        // A missing bridge is reported when the device joins it.
        let inherited = bridge.and_then(|bridge| mtu_of(&control, bridge).ok());
        if let Some(mtu) = mtu.map(u32::from).or(inherited) {
            tap.set_mtu(mtu)?;
        }
        raise_address(&control, name)
            .map_err(explain(format!("failed to set the MAC address of {name}")))?;
        Ok(tap)
    }

    /// Opens the existing macvtap device `name`. It outlives the descriptor.
    ///
    /// # Errors
    /// An error that names the failed step and the interface.
    pub fn open_macvtap(name: &str) -> io::Result<Self> {
        let step = || explain(format!("cannot open the macvtap device {name}"));
        let device = super::macvtap::open(name).map_err(step())?;
        // As on a TAP device. The default buffer is too small for the output of an epoch, which is written at once.
        let mut bytes = i32::MAX;
        // SAFETY: TUNSETSNDBUF takes a pointer to an int.
        unsafe { ioctl(&device, Updater::<TUNSETSNDBUF, i32>::new(&mut bytes)) }
            .map_err(|error| step()(error.into()))?;
        Self::configure(device, name)
    }

    fn configure(device: OwnedFd, name: &str) -> io::Result<Self> {
        let mut request = Request::named(name)?;
        request.value = IFF_TAP | IFF_NO_PI | IFF_VNET_HDR;
        request.call::<TUNSETIFF>(&device).map_err(explain(format!(
            "cannot create the TAP device {name} (is it in use already?)"
        )))?;
        // A pre-existing device may have different settings.
        (|| {
            let mut header = VNET_HEADER_BYTES;
            // SAFETY: TUNSETVNETHDRSZ takes a pointer to an int, and TUNSETOFFLOAD takes an integer by value.
            unsafe {
                ioctl(&device, Updater::<TUNSETVNETHDRSZ, i32>::new(&mut header))?;
                ioctl(&device, IntegerSetter::<TUNSETOFFLOAD>::new_usize(0))
            }
        })()
        .map_err(|error| {
            explain(format!(
                "failed to set the vnet header size and offloads of {name}"
            ))(error.into())
        })?;
        Ok(Self {
            device,
            name: name.to_owned(),
            offloads: AtomicU32::new(0),
        })
    }

    /// Adds the device to a Linux bridge.
    ///
    /// # Errors
    /// An error that names the device and the bridge.
    pub fn join_bridge(&self, bridge: &str) -> io::Result<()> {
        let name = &self.name;
        add_to_bridge(&control_socket()?, name, bridge).map_err(explain(format!(
            "cannot add {name} to the bridge {bridge} (does the bridge exist?)"
        )))
    }

    /// Sets the MTU, up to [`MTU_MAX`].
    ///
    /// # Errors
    /// An error that names the device.
    pub fn set_mtu(&self, mtu: u32) -> io::Result<()> {
        let name = &self.name;
        set_mtu(&control_socket()?, name, mtu.min(MTU_MAX))
            .map_err(explain(format!("failed to set the MTU of {name} to {mtu}")))
    }

    /// Brings the device up or down.
    ///
    /// # Errors
    /// An error that names the device.
    pub fn set_up(&self, is_up: bool) -> io::Result<()> {
        let (name, state) = (&self.name, if is_up { "up" } else { "down" });
        set_up(&control_socket()?, name, is_up)
            .map_err(explain(format!("cannot bring {name} {state}")))
    }

    /// The interface's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Sets the offloads that received frames may use (`TUN_F_*` in `linux/if_tun.h`). All are initially disabled.
    ///
    /// # Errors
    /// The error from `TUNSETOFFLOAD` if the kernel does not support a flag.
    pub fn set_offloads(&self, offloads: u32) -> io::Result<()> {
        if self.offloads.swap(offloads, Ordering::Relaxed) != offloads {
            let value = usize::try_from(offloads).map_err(io::Error::other)?;
            // SAFETY: this opcode takes a number, not a pointer.
            unsafe {
                let request = IntegerSetter::<TUNSETOFFLOAD>::new_usize(value);
                ioctl(&self.device, request)
            }?;
        }
        Ok(())
    }

    /// Reads one Ethernet frame, with its header; `None` if none is waiting.
    ///
    /// # Errors
    /// The error from read(2).
    pub fn receive(&self, into: &mut [u8]) -> io::Result<Option<usize>> {
        match rustix::io::read(&self.device, into) {
            Ok(length) => Ok(Some(length)),
            Err(rustix::io::Errno::AGAIN | rustix::io::Errno::INTR) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Writes one Ethernet frame, with its header.
    ///
    /// # Errors
    /// The error from write(2): `EIO` while the interface is down, `EINVAL` for an invalid header.
    pub fn send(&self, frame: &[u8]) -> io::Result<()> {
        rustix::io::write(&self.device, frame)?;
        Ok(())
    }
}

impl AsFd for Tap {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.device.as_fd()
    }
}

fn explain(step: String) -> impl FnOnce(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{step}: {error}"))
}

fn control_socket() -> io::Result<OwnedFd> {
    let (family, kind) = (AddressFamily::INET, SocketType::DGRAM);
    Ok(rustix::net::socket_with(
        family,
        kind,
        SocketFlags::CLOEXEC,
        None,
    )?)
}

fn mtu_of(control: &OwnedFd, name: &str) -> io::Result<u32> {
    let mut request = Request::named(name)?;
    request.call::<SIOCGIFMTU>(control)?;
    Ok(request.value.cast_unsigned())
}

fn set_mtu(control: &OwnedFd, name: &str, mtu: u32) -> io::Result<()> {
    let mut request = Request::named(name)?;
    request.value = mtu.cast_signed();
    request.call::<SIOCSIFMTU>(control)
}

/// Makes the MAC address begin with `fe`, as libvirt does. A bridge without a fixed address takes the lowest one among its
/// ports (`br_stp_recalculate_bridge_id`, `net/bridge/br_stp_if.c`), and neighbours would lose the host whenever that changes.
fn raise_address(control: &OwnedFd, name: &str) -> io::Result<()> {
    let mut request = Request::named(name)?;
    request.call::<SIOCGIFHWADDR>(control)?;
    // The address follows the two bytes of the address family.
    let mut start = request.value.to_ne_bytes();
    start[2] = 0xfe;
    request.value = i32::from_ne_bytes(start);
    request.call::<SIOCSIFHWADDR>(control)
}

fn add_to_bridge(control: &OwnedFd, name: &str, bridge: &str) -> io::Result<()> {
    let mut index = Request::named(name)?;
    index.call::<SIOCGIFINDEX>(control)?;
    let mut request = Request::named(bridge)?;
    request.value = index.value;
    request.call::<SIOCBRADDIF>(control)
}

fn set_up(control: &OwnedFd, name: &str, is_up: bool) -> io::Result<()> {
    let mut request = Request::named(name)?;
    request.call::<SIOCGIFFLAGS>(control)?;
    request.value = request.value & !IFF_UP | if is_up { IFF_UP } else { 0 };
    request.call::<SIOCSIFFLAGS>(control)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_the_kernel_would_cut_or_expand_is_refused() {
        for name in ["", "sixteen-letters-", "a/b", "tap%d"] {
            assert!(Request::named(name).is_err(), "{name:?}");
        }
        assert!(Request::named("fifteen-letters").is_ok());
    }
}
