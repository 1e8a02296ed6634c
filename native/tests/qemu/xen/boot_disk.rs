//! Builds a disk from which the firmware boots the test guest through GRUB.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

const SECTOR_BYTES: usize = 512;
/// The size of the boot disk.
const LOADER_BYTES: usize = 1 << 20;

/// Adds the image `path`, which both nodes share, as the first IDE drive, and installs GRUB on it. Moves the kernel and the
/// initrd of `machine` to the end of its only other disk, from which GRUB reads them as block lists. The firmware reads IDE drives
/// without DMA, which would take many minutes under the emulator.
pub fn boot_from_disk(machine: &mut Value, path: &Path) {
    let [kernel, initrd] = ["kernel", "initrd"].map(|file| machine[file].take());
    let cmdline = std::mem::replace(&mut machine["cmdline"], json!(""));
    if !path.exists() {
        let [kernel, initrd, cmdline] =
            [&kernel, &initrd, &cmdline].map(|value| value.as_str().expect("a string"));
        let data = machine["disks"][0]["source"]["path"]
            .as_str()
            .expect("a path");
        let [kernel, initrd] = append(data, [kernel, initrd]);
        install_grub(
            path,
            &format!("linux {kernel} {cmdline}\ninitrd {initrd}\nboot\n"),
        );
    }
    let disks = machine["disks"].as_array_mut().expect("a list");
    disks.push(json!({
        "name": "hda", "source": {"kind": "local", "path": path}, "format": "raw", "read_only": false,
        "bus": "ide", "properties": {"bus": "ide.0", "unit": "0"}, "boot_order": 1,
    }));
}

/// Appends `files` to the image of the second disk, and returns their block lists.
fn append(path: &str, files: [&str; 2]) -> [String; 2] {
    let mut image = fs::read(path).expect("the image");
    let lists = files.map(|file| {
        let start = image.len();
        image.extend(fs::read(file).expect("a boot file"));
        image.resize(image.len().next_multiple_of(4096), 0);
        let sectors = (image.len() - start) / SECTOR_BYTES;
        format!("(hd1){}+{sectors}", start / SECTOR_BYTES)
    });
    fs::write(path, image).expect("the image");
    lists
}

fn install_grub(path: &Path, commands: &str) {
    let [script, core] = ["cfg", "core"].map(|extension| path.with_extension(extension));
    fs::write(&script, commands).expect("GRUB's script");
    let status = Command::new("grub-mkimage")
        .args(["--format=i386-pc", "--prefix=", "--config"])
        .arg(&script)
        .arg("--output")
        .arg(&core)
        .args(["biosdisk", "linux"])
        .status()
        .expect("grub-mkimage");
    assert!(status.success());
    // By default, GRUB's boot sector loads the core image from the sectors that follow it.
    let boot = fs::read("/usr/lib/grub/i386-pc/boot.img").expect("GRUB's boot sector");
    let mut image = [boot, fs::read(core).expect("GRUB's core image")].concat();
    image.resize(LOADER_BYTES, 0);
    fs::write(path, image).expect("the boot disk");
}
