//! QEMU options for the devices of a machine.

use super::virtio::transport;
use super::{Descriptors, escaped, pv_devices, storage};
use crate::spec::{Device, Interface, InterfaceModel, Machine, Rng, RngSource, Video};

/// The order is guest-visible: a device without an address takes the first free PCI slot.
pub fn options(machine: &Machine, fds: Descriptors<'_>) -> Vec<(&'static str, String)> {
    let mut list = Vec::new();
    for option in &machine.options {
        let value = option.properties.to_string();
        list.push((option.name.flag(), value.trim_start_matches(',').to_owned()));
    }
    if machine.has_pv_devices() {
        list.push(("-device", pv_devices::PLATFORM.to_owned()));
    }
    for device in &machine.devices {
        list.push(("-device", plain_device(device)));
    }
    for (number, (interface, socket)) in machine.interfaces.iter().zip(fds.nets).enumerate() {
        // The preload library presents this socket pair as a TAP device. A socket bound to a path would queue only ten
        // datagrams, and QEMU drops unsent packets at every stop.
        let tap = |id: &str| format!("tap,id={id}{number},fd={socket},vhost=off");
        if machine.has_pv_devices() && interface.model != InterfaceModel::Netfront {
            list.push(("-netdev", tap("tap")));
            list.extend(pv_devices::twin_nic(number, interface));
        } else {
            list.push(("-netdev", tap("net")));
        }
        list.push(("-device", network_device(number, interface)));
    }
    list.extend(storage::options(machine, fds.disks));
    if let Some(rng) = &machine.rng {
        let source = match rng.source {
            RngSource::Urandom => "rng-random,id=entropy,filename=/dev/urandom",
            RngSource::Random => "rng-random,id=entropy,filename=/dev/random",
            RngSource::Builtin => "rng-builtin,id=entropy",
        };
        list.push(("-object", source.to_owned()));
        list.push(("-device", rng_device(rng)));
    }
    if let Some(video) = &machine.video {
        list.push(("-device", video_device(video)));
    }
    if let (Some(agent), Some(socket)) = (&machine.guest_agent, fds.agent) {
        list.push(("-chardev", format!("socket,id=guest-agent,fd={socket}")));
        let port = format!("virtserialport,chardev=guest-agent{}", agent.properties);
        list.push(("-device", port));
    }
    if let Some(action) = machine.on_watchdog {
        list.push(("-action", format!("watchdog={}", action.qemu_name())));
    }
    if let Some(vnc) = machine.vnc {
        // The engine sets the listen address once the guest runs here. A secondary has no display to serve.
        let auth = if vnc.has_password { ",password=on" } else { "" };
        list.push(("-vnc", format!("none{auth}")));
    }
    list
}

/// Whether the device replaces COM1 as the console.
pub fn is_console(device: &Device) -> bool {
    matches!(device.driver.as_str(), "virtconsole" | "isa-serial")
}

fn plain_device(device: &Device) -> String {
    let Device {
        driver,
        virtio,
        properties,
    } = device;
    match virtio {
        Some(virtio) => format!("{driver},{}{properties}", transport(*virtio)),
        None if is_console(device) => format!("{driver},chardev=console{properties}"),
        None => format!("{driver}{properties}"),
    }
}

/// A NIC has no option ROM, because the engine would not replicate that RAM block.
fn network_device(number: usize, interface: &Interface) -> String {
    let Interface {
        mac,
        model,
        mtu,
        virtio,
        properties,
        ..
    } = interface;
    if *model == InterfaceModel::Netfront {
        return pv_devices::nic(number, "net", interface);
    }
    let common = format!("netdev=net{number},romfile=");
    if *model != InterfaceModel::Virtio {
        return format!("{},{common},mac={mac}{properties}", model.name());
    }
    let transport = transport(*virtio);
    let mtu = mtu.map_or_else(String::new, |mtu| format!(",host_mtu={mtu}"));
    format!("virtio-net-pci,{common},{transport},mac={mac}{mtu}{properties}")
}

/// The preload library backs the video memory with the engine's memory file.
fn video_device(video: &Video) -> String {
    format!(
        "VGA,vgamem_mb={},romfile={}{}",
        video.memory_mib,
        escaped(&video.firmware),
        video.properties
    )
}

fn rng_device(rng: &Rng) -> String {
    let rate = rng.rate.map_or_else(String::new, |rate| {
        format!(",max-bytes={},period={}", rate.bytes, rate.period_ms)
    });
    format!(
        "virtio-rng-pci,rng=entropy,{}{rate}{}",
        transport(rng.virtio),
        rng.properties
    )
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use serde_json::json;

    use super::*;
    use crate::guest::qemu::command::tests::{FDS, machine};
    use crate::spec::Virtio;
    use crate::spec::{Properties, RngRate, Vnc};

    fn list(machine: &Machine) -> String {
        let list = options(machine, FDS).into_iter();
        let words = list.map(|(option, value)| format!(" {option} {value}"));
        words.chain([" ".to_owned()]).collect()
    }

    #[test]
    fn nic_has_no_option_rom() {
        let mut machine = machine();
        assert!(list(&machine).contains(" -device virtio-net-pci,netdev=net0,romfile=,"));
        assert!(list(&machine).contains(" -netdev tap,id=net0,fd=4,vhost=off "));
        machine.interfaces[0].model = InterfaceModel::E1000;
        assert!(
            list(&machine).contains(" -device e1000,netdev=net0,romfile=,mac=52:54:00:6b:00:01 ")
        );
    }

    #[test]
    fn a_bus_is_created_before_its_devices() {
        let mut machine = machine();
        let devices = json!([
            {"driver": "pcie-root-port", "properties": {"id": "pci.1"}},
            {"driver": "virtio-scsi-pci", "virtio": "modern", "properties": {"bus": "pci.1"}},
        ]);
        machine.devices = serde_json::from_value(devices).expect("devices");
        let options = json!([{"name": "rtc", "properties": {"base": "utc", "driftfix": "slew"}}]);
        machine.options = serde_json::from_value(options).expect("options");
        assert!(list(&machine).starts_with(
            " -rtc base=utc,driftfix=slew -device pcie-root-port,id=pci.1 \
             -device virtio-scsi-pci,disable-modern=off,disable-legacy=on,ioeventfd=off,bus=pci.1 -netdev "
        ));
    }

    #[test]
    fn vnc_does_not_listen_before_the_guest_runs() {
        let mut machine = machine();
        assert!(!list(&machine).contains("VGA") && !list(&machine).contains("-vnc"));
        machine.video = Some(Video {
            memory_mib: 16,
            firmware: "/vga.bin".into(),
            properties: Properties::default(),
        });
        assert!(list(&machine).contains(" -device VGA,vgamem_mb=16,romfile=/vga.bin "));
        machine.vnc = Some(Vnc {
            address: IpAddr::from([127, 0, 0, 1]),
            port: Some(5901),
            has_password: false,
            password_expires_s: None,
        });
        assert!(list(&machine).contains(" -vnc none "));
    }

    #[test]
    fn rng_uses_the_configured_source() {
        let mut machine = machine();
        assert!(!list(&machine).contains("rng"));
        let rate = RngRate {
            bytes: 1024,
            period_ms: 500,
        };
        for (source, rate, object, device) in [
            (
                RngSource::Urandom,
                None,
                "rng-random,id=entropy,filename=/dev/urandom",
                "ioeventfd=off",
            ),
            (
                RngSource::Builtin,
                Some(rate),
                "rng-builtin,id=entropy",
                "ioeventfd=off,max-bytes=1024,period=500",
            ),
        ] {
            machine.rng = Some(Rng {
                source,
                rate,
                virtio: Virtio::Legacy,
                properties: Properties::default(),
            });
            let wanted = format!(
                " -object {object} -device virtio-rng-pci,rng=entropy,disable-modern=on,disable-legacy=off,{device} "
            );
            assert!(list(&machine).contains(&wanted), "{wanted}");
        }
    }
}
