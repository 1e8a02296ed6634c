//! UEFI variables, with Debian's OVMF.
//!
//! The firmware serves reads from a cache in guest RAM. Only a reboot or the file shows what the flash chip holds.

use std::fmt::Write as _;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::common::client::connect;
use crate::common::disk::with;
use crate::common::engine::{behind_proxy, spec};
use crate::common::lifecycle::{cold_boot, kill, protect, reboot};
use crate::common::proxy::Proxy;
use crate::common::shell::{self, add_to_cmdline};
use crate::common::{Lab, eventually, in_guest_lab};

const OVMF: &str = "/usr/share/OVMF";
const VENDOR: &str = "6b656d61-7269-4000-8000-000000000001";
const ENTER_EFIVARS: &str =
    "d=/sys/firmware/efi/efivars; busybox mount -t efivarfs none $d 2>/dev/null; cd $d";

/// Creates the file `name` from an OVMF template.
fn nvram_file(lab: &Lab, name: &str, template: &str, format: &str) -> PathBuf {
    let path = lab.folder().join(name);
    let converted = Command::new("qemu-img")
        .args(["convert", "-f", "raw", "-O", format])
        .args([&Path::new(OVMF).join(template), &path])
        .status();
    assert!(converted.expect("qemu-img").success(), "install ovmf");
    path
}

fn shared(path: &Path, format: &str) -> Value {
    json!({"source": {"kind": "local", "path": path}, "format": format, "read_only": false, "bus": "pflash"})
}

fn replicated(path: &Path) -> Value {
    let mut disk = shared(path, "raw");
    disk["marks"] = json!(path.with_extension("marks"));
    disk
}

fn uefi_spec(lab: &Lab, node: u8, firmware: &str, nvram: Value) -> Value {
    let mut spec = with(spec(lab, node), nvram);
    add_to_cmdline(&mut spec, "kemari.shell=1 kemari.modules=efivarfs");
    let machine = &mut spec["machine"];
    machine["type"] = json!("pc-q35-7.2");
    machine["firmware"] = json!(Path::new(OVMF).join(firmware));
    machine["memory_mib"] = json!(256);
    spec
}

fn in_efivars(command: &str) -> String {
    shell::run(&format!("{ENTER_EFIVARS}; {command}"))
}

/// The command that creates a non-volatile variable with the value `value-of-NAME`.
fn set_command(name: &str) -> String {
    format!("printf '\\7\\0\\0\\0value-of-%s' {name} >{name}-{VENDOR}")
}

fn set(name: &str) {
    assert_eq!(in_efivars(&set_command(name)), "");
}

fn assert_guest_has(names: &[&str]) {
    for name in names {
        let value = in_efivars(&format!("busybox cat {name}-{VENDOR}"));
        assert_eq!(value, format!("\x07\0\0\0value-of-{name}"));
    }
}

fn file_has(path: &Path, name: &str) -> bool {
    String::from_utf8_lossy(&fs::read(path).expect("NVRAM file"))
        .contains(&format!("value-of-{name}"))
}

#[test]
fn replicated_variables_survive_switchover_failover_reboot_and_cold_boot() {
    in_guest_lab(|lab| {
        let files = ["n1.fd", "n2.fd"].map(|name| nvram_file(lab, name, "OVMF_VARS_4M.fd", "raw"));
        let specs = [(1, &files[0]), (2, &files[1])]
            .map(|(node, file)| uefi_spec(lab, node, "OVMF_CODE_4M.fd", replicated(file)));
        let first = cold_boot(&specs[0], 1);
        set("Solo");
        assert!(file_has(&files[0], "Solo"));
        let second = protect(&first, &specs[1]);
        set("Protected");
        assert!(files.iter().all(|file| file_has(file, "Protected")));

        let demote = json!({"command": "demote", "timeout_ms": 60_000, "swap_generation": 2});
        assert_eq!(first.command(demote).expect("demote")["demoted"], "swapped");
        second.wait_state("handed-over");
        second.promote("hot", 2).expect("hot");
        set("Switched");

        // The standby QEMU of the role reversal takes over.
        kill(second);
        first.promote("hot", 3).expect("hot");
        set("FailedOver");
        let second = protect(&first, &specs[1]);
        reboot(&first);
        let all = ["Solo", "Protected", "Switched", "FailedOver"];
        assert_guest_has(&all);

        kill(first);
        kill(second);
        assert!(fs::read(&files[0]).expect("n1") == fs::read(&files[1]).expect("n2"));
        let _second = cold_boot(&specs[1], 4);
        assert_guest_has(&all);

        // Control for the Secure Boot test: without keys, the firmware accepts the same update.
        let output = write_unsigned_database();
        assert!(output.contains("0+1 records out"), "{output}");
    });
}

#[test]
fn an_unacknowledged_variable_does_not_reach_a_shared_file() {
    in_guest_lab(|lab| {
        let file = nvram_file(lab, "shared.qcow2", "OVMF_VARS_4M.fd", "qcow2");
        let spec = |node| uefi_spec(lab, node, "OVMF_CODE_4M.fd", shared(&file, "qcow2"));
        let proxy = Proxy::before(2);
        let first = cold_boot(&behind_proxy(spec(1), 1), 1);
        let second = protect(&first, &spec(2));
        let mut session = connect(7001);
        set("Acknowledged");

        proxy.cut();
        first.wait_state("frozen");
        // Input still reaches the guest, and the console is not held.
        let write = set_command("Held");
        writeln!(
            session,
            "{ENTER_EFIVARS}; {write} && echo WRITTEN >/dev/console"
        )
        .expect("send");
        eventually("the guest writes the variable", || {
            first.console().contains("WRITTEN").then_some(())
        });
        assert!(file_has(&file, "Acknowledged"));
        kill(first);
        assert!(!file_has(&file, "Held"));

        // TCP retransmits the command to the resumed guest.
        second.promote("hot", 2).expect("hot");
        eventually("the resumed guest writes the variable", || {
            second.console().contains("WRITTEN").then_some(())
        });
        assert!(file_has(&file, "Acknowledged") && file_has(&file, "Held"));
    });
}

/// Tries to create the signature database `dbt` with a well-formed but unsigned update. Firmware in setup mode accepts it.
fn write_unsigned_database() -> String {
    let guid = |text| uuid::Uuid::parse_str(text).expect("GUID").to_bytes_le();
    let parts: [&[u8]; 7] = [
        // Attributes, EFI_TIME, and a PKCS #7 WIN_CERTIFICATE without a signature.
        &[0x27, 0, 0, 0],
        &[0xe8, 7, 1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0],
        &[24, 0, 0, 0, 0, 2, 0xf1, 0x0e],
        &guid("4aafd29d-68df-49ee-8aa9-347d375665a7"),
        // EFI_SIGNATURE_LIST with one SHA-256 entry.
        &guid("c1c41626-504c-4092-aca9-41f936934328"),
        &[76, 0, 0, 0, 0, 0, 0, 0, 48, 0, 0, 0],
        &[1; 48],
    ];
    let mut escaped = String::new();
    for byte in parts.concat() {
        write!(escaped, "\\{byte:03o}").expect("a string");
    }
    in_efivars(&format!(
        "printf '{escaped}' >/update; busybox dd if=/update of=dbt-d719b2cb-3d3a-4596-a3bc-dad00e67656f"
    ))
}

fn assert_secure_boot_is_enforced() {
    assert_eq!(in_efivars("busybox cat SecureBoot-*"), "\x06\0\0\0\x01");
    let output = write_unsigned_database();
    assert!(output.contains("Permission denied"), "{output}");
}

#[test]
fn secure_boot_with_smm_fails_over_inside_a_variable_update() {
    const LARGE_BYTES: usize = 30_000;
    in_guest_lab(|lab| {
        // The secondary starts without keys.
        let files = [
            ("n1.fd", "OVMF_VARS_4M.ms.fd"),
            ("n2.fd", "OVMF_VARS_4M.fd"),
        ]
        .map(|(name, template)| nvram_file(lab, name, template, "raw"));
        let specs = [(1, &files[0]), (2, &files[1])].map(|(node, file)| {
            let mut spec = uefi_spec(lab, node, "OVMF_CODE_4M.secboot.fd", replicated(file));
            spec["machine"]["options"] = json!([
                {"name": "machine", "properties": {"smm": "on"}},
                {"name": "global", "properties": {"driver": "cfi.pflash01", "property": "secure", "value": "on"}},
            ]);
            spec
        });
        let first = cold_boot(&specs[0], 1);
        let second = protect(&first, &specs[1]);

        // The firmware programs one byte at a time, so this update spans many checkpoints.
        let mut session = connect(7001);
        writeln!(
            session,
            "{ENTER_EFIVARS}; printf '\\7\\0\\0\\0value-of-Start%{LARGE_BYTES}s' value-of-End >/large; \
             busybox dd bs=64k if=/large of=Large-{VENDOR} && echo WRITTEN >/dev/console"
        )
        .expect("send");
        eventually("the update begins", || {
            file_has(&files[1], "Start").then_some(())
        });
        kill(first);
        assert!(!file_has(&files[1], "End"), "the update ended too early");
        second.promote("hot", 2).expect("hot");
        eventually("the update ends", || {
            second.console().contains("WRITTEN").then_some(())
        });
        assert_secure_boot_is_enforced();

        reboot(&second);
        let expected = format!("\x07\0\0\0value-of-Start{:>LARGE_BYTES$}", "value-of-End");
        assert!(in_efivars("busybox cat Large-*") == expected);
        assert_secure_boot_is_enforced();
    });
}
