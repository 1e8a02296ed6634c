//! QEMU options for disks and CD-ROM drives.

use super::virtio::transport;
use super::{DiskEnd, escaped, pv_devices};
use crate::spec::{Cdrom, CdromBus, Disk, DiskBus, DiskFormat, Machine};

/// The back end and the device of each disk, then of each CD-ROM drive.
pub fn options(machine: &Machine, ends: &[DiskEnd]) -> Vec<(&'static str, String)> {
    let mut list = Vec::new();
    for (number, (disk, end)) in machine.disks.iter().zip(ends).enumerate() {
        if disk.bus.is_tpm() {
            // The socket carries swtpm's control protocol instead of NBD.
            list.push(("-chardev", format!("socket,id=tpm,fd={}", end.socket)));
            list.push(("-tpmdev", "emulator,id=tpm,chardev=tpm".to_owned()));
        } else if machine.has_pv_devices() && disk.bus == DiskBus::Ide {
            // QEMU can unplug only a disk that -drive has created.
            let client = nbd_client(&format!("shared{number}"), disk, *end);
            list.push(("-drive", format!("if=none,id=disk{number},{client}")));
            let twin = pv_devices::disk(&format!("shared{number}"), disk);
            for device in [twin, disk_device(number, disk, end.bytes).1] {
                list.push(("-device", format!("{device},share-rw=on")));
            }
            continue;
        } else {
            let client = nbd_client(&format!("disk{number}"), disk, *end);
            list.push(("-blockdev", client));
        }
        list.push(disk_device(number, disk, end.bytes));
    }
    for (number, cdrom) in machine.cdroms.iter().enumerate() {
        list.extend(cdrom_drive(number, cdrom));
    }
    list
}

fn nbd_client(node: &str, disk: &Disk, end: DiskEnd) -> String {
    format!(
        "driver=nbd,node-name={node},server.type=fd,server.str={},read-only={},cache.direct=on,discard={}",
        end.socket,
        if disk.read_only { "on" } else { "off" },
        if disk.ignores_discards {
            "ignore"
        } else {
            "unmap"
        }
    )
}

/// QEMU reports I/O errors to the guest, because only the engine may pause it.
fn disk_device(number: usize, disk: &Disk, bytes: u64) -> (&'static str, String) {
    let device = match disk.bus {
        DiskBus::Virtio => format!(
            "virtio-blk-pci,drive=disk{number},{},num-queues=1",
            transport(disk.virtio)
        ),
        DiskBus::Scsi => format!("scsi-hd,drive=disk{number}"),
        DiskBus::Ide => format!("ide-hd,drive=disk{number}"),
        DiskBus::Xen => return ("-device", pv_devices::disk(&format!("disk{number}"), disk)),
        DiskBus::Pflash => return ("-machine", format!("pflash1=disk{number}")),
        DiskBus::TpmCrb => return ("-device", "tpm-crb,tpmdev=tpm".to_owned()),
        DiskBus::TpmTis => return ("-device", "tpm-tis,tpmdev=tpm".to_owned()),
    };
    let serial = disk
        .serial
        .as_ref()
        .map_or_else(String::new, |serial| format!(",serial={serial}"));
    let boot = disk
        .boot_order
        .map_or_else(String::new, |order| format!(",bootindex={order}"));
    // Without an explicit geometry QEMU reads the partition table. A secondary must not read the disk before its promotion.
    let cylinders = (bytes / 512 / (16 * 63)).clamp(2, 16_383);
    let value = format!(
        "{device},werror=report,rerror=report,cyls={cylinders},heads=16,secs=63{serial}{boot}{}",
        disk.properties
    );
    ("-device", value)
}

/// The medium is read-only, so each host's QEMU opens its own copy directly.
fn cdrom_drive(number: usize, cdrom: &Cdrom) -> Vec<(&'static str, String)> {
    let driver = match cdrom.bus {
        CdromBus::Scsi => "scsi-cd",
        CdromBus::Ide => "ide-cd",
    };
    let device = format!("{driver}{}", cdrom.properties);
    let Some(medium) = &cdrom.medium else {
        return vec![("-device", device)];
    };
    let format = match cdrom.format {
        None | Some(DiskFormat::Raw) => "raw",
        Some(DiskFormat::Qcow2) => "qcow2",
    };
    // Unlike -blockdev, -drive accepts both an image file and a block device.
    let drive = format!(
        "if=none,id=cdrom-medium{number},media=cdrom,format={format},readonly=on,file={}",
        escaped(medium)
    );
    let device = format!("{device},drive=cdrom-medium{number}");
    vec![("-drive", drive), ("-device", device)]
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::guest::qemu::command::tests::machine;

    fn values(machine: &Machine) -> Vec<String> {
        let ends = [DiskEnd {
            socket: 9,
            bytes: 1 << 30,
        }];
        let list = options(machine, &ends);
        list.into_iter().map(|(_, value)| value).collect()
    }

    fn with_disk(bus: &str, properties: &Value) -> Vec<String> {
        let mut machine = machine();
        let disk = json!({
            "source": {"kind": "local", "path": "/dev/vg/vm1"}, "format": "raw", "read_only": false,
            "serial": "root", "boot_order": 2, "bus": bus, "properties": properties,
        });
        machine.disks = vec![serde_json::from_value(disk).expect("a disk")];
        values(&machine)
    }

    #[test]
    fn qemu_gets_an_nbd_socket_and_an_explicit_geometry() {
        assert!(values(&machine()).is_empty());
        assert_eq!(
            with_disk("virtio", &json!({})),
            [
                "driver=nbd,node-name=disk0,server.type=fd,server.str=9,read-only=off,cache.direct=on,discard=unmap",
                "virtio-blk-pci,drive=disk0,disable-modern=on,disable-legacy=off,ioeventfd=off,num-queues=1,\
                 werror=report,rerror=report,cyls=2080,heads=16,secs=63,serial=root,bootindex=2",
            ]
        );
        for bus in ["scsi", "ide"] {
            assert_eq!(
                with_disk(bus, &json!({"bus": "b.0"}))[1],
                format!(
                    "{bus}-hd,drive=disk0,werror=report,rerror=report,cyls=2080,heads=16,secs=63,serial=root,bootindex=2,bus=b.0"
                )
            );
        }
    }

    #[test]
    fn qemu_drops_the_discards_of_a_disk_that_ignores_them() {
        let mut machine = machine();
        let disk = json!({
            "source": {"kind": "local", "path": "/dev/vg/vm1"}, "format": "raw", "read_only": false,
            "ignores_discards": true,
        });
        machine.disks = vec![serde_json::from_value(disk).expect("a disk")];
        assert!(values(&machine)[0].ends_with(",discard=ignore"));
    }

    #[test]
    fn a_medium_is_read_only_and_an_empty_drive_has_no_back_end() {
        let mut machine = machine();
        let cdroms = json!([{"bus": "ide"}, {"bus": "scsi", "medium": "/srv/a,b.iso"}]);
        machine.cdroms = serde_json::from_value(cdroms).expect("drives");
        assert_eq!(
            values(&machine),
            [
                "ide-cd",
                "if=none,id=cdrom-medium1,media=cdrom,format=raw,readonly=on,file=/srv/a,,b.iso",
                "scsi-cd,drive=cdrom-medium1",
            ]
        );
    }
}
