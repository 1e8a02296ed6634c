//! Validates QEMU's RAM blocks. A failover would lose any memory outside guest RAM and the device state.
//!
//! Source: QEMU's `ram_block_format()`, which prints `info ramblock`: name, page size, offset, used and total size; newer
//! versions (8.1) add the host's address and whether the block is read-only.

use kemari_guest_clock::SYNIC_PAGE_BYTES;
use serde_json::Value;

/// Blocks that QEMU builds identically on both hosts from the firmware and the machine configuration. The guest cannot write
/// to the first three, because the firmware is read-only flash. QEMU regenerates the tables when the firmware reads them.
const REBUILT: [&str; 7] = [
    "system.flash0",
    "isa-bios",
    "pc.bios",
    "pc.rom",
    "/rom@etc/acpi/tables",
    "/rom@etc/acpi/rsdp",
    "/rom@etc/table-loader",
];

/// The flash chip that holds the UEFI variables.
pub(crate) const NVRAM_BLOCK: &str = "system.flash1";

/// The memory of a TPM device: name, guest address and size (`include/hw/acpi/tpm.h`). Only `tpm-crb` has a command buffer.
pub(crate) const TPM_BLOCKS: [(&str, u64, usize); 2] = [
    ("tpm-ppi", 0xfed4_5000, 0x400),
    ("tpm-crb-cmd", 0xfed4_0080, 0xf80),
];

/// Why a machine's memory cannot be protected.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum RamBlockError {
    /// A device has memory of its own.
    #[error(
        "cannot replicate RAM block \"{block}\": {remedy} ({device} has {kib} KiB of device memory)"
    )]
    Foreign {
        /// QEMU's name for the memory.
        block: String,
        /// Its size (KiB).
        kib: u64,
        /// The device that owns the block.
        device: String,
        /// The suggested fix.
        remedy: &'static str,
    },
    /// Guest RAM does not match the configuration.
    #[error("the guest's RAM is {found:?} bytes, expected one block \"ram\" of {expected}")]
    Ram {
        /// Sizes of the blocks with that name, bytes.
        found: Vec<u64>,
        /// Size of guest RAM, bytes.
        expected: u64,
    },
    /// Video memory does not match the configuration.
    #[error(
        "video memory is {found:?} bytes, expected one block \"…/vga.vram\" of {expected} and no other block of that size"
    )]
    Video {
        /// Sizes of the blocks of that name or size, bytes.
        found: Vec<u64>,
        /// The configured size in bytes.
        expected: u64,
    },
    /// The block list has an unknown format.
    #[error("failed to parse QEMU's RAM block list: {line:?}")]
    Format {
        /// The invalid line.
        line: String,
    },
}

/// One block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RamBlock {
    /// The block's name in QEMU.
    pub name: String,
    /// The maximum size.
    pub bytes: u64,
}

/// Parses the output of `info ramblock`.
///
/// # Errors
/// [`RamBlockError::Format`] if the output has an unknown format.
pub fn parse(text: &str) -> Result<Vec<RamBlock>, RamBlockError> {
    let bad = |line: &str| RamBlockError::Format {
        line: line.chars().take(200).collect(),
    };
    let mut lines = text
        .lines()
        .map(str::trim_end)
        .filter(|line| !line.is_empty());
    let header = lines.next().unwrap_or_default();
    // The page size ("4 KiB") has two tokens. Every other column after the name has one.
    let tokens_after_name = match header.split_whitespace().collect::<Vec<_>>()[..] {
        ["Block", "Name", "PSize", "Offset", "Used", "Total"] => 5,
        [
            "Block",
            "Name",
            "PSize",
            "Offset",
            "Used",
            "Total",
            "HVA",
            "RO",
        ] => 7,
        _ => return Err(bad(header)),
    };
    lines
        .map(|line| read(line, tokens_after_name).ok_or_else(|| bad(line)))
        .collect()
}

fn read(line: &str, tokens_after_name: usize) -> Option<RamBlock> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let (name, rest) = words.split_at(words.len().checked_sub(tokens_after_name)?);
    let hexadecimal = |word: &str| u64::from_str_radix(word.strip_prefix("0x")?, 16).ok();
    let (sizes, tail) = rest.split_at(5);
    let [page, unit, offset, used, total] = sizes else {
        return None;
    };
    page.parse::<u64>().ok()?;
    hexadecimal(offset)?;
    let (used, bytes) = (hexadecimal(used)?, hexadecimal(total)?);
    let tail_is_known = match tail {
        [] => true,
        [address, read_only] => hexadecimal(address).is_some() && ["ro", "rw"].contains(read_only),
        _ => false,
    };
    let is_valid = ["B", "KiB", "MiB", "GiB"].contains(unit) && used <= bytes && tail_is_known;
    (is_valid && !name.is_empty()).then(|| RamBlock {
        name: name.join(" "),
        bytes,
    })
}

/// The memory that the engine replicates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Own {
    /// Guest RAM, bytes.
    pub ram: u64,
    /// Video memory in bytes, or 0 without a display.
    pub video: u64,
    /// Whether the engine restores the UEFI variables from their disk.
    pub nvram: bool,
    /// Whether the engine adds the memory of a TPM device to the device state.
    pub tpm: bool,
    /// How many pages of synthetic interrupt controllers the preload library adds to the device state.
    pub synic_pages: usize,
}

/// Checks that every block is either replicated or rebuilt by QEMU. `pci` is the reply to `query-pci`, used to name the
/// device in an error.
///
/// # Errors
/// [`RamBlockError`], with the first block that a replica would lack.
pub fn check(blocks: &[RamBlock], own: Own, pci: &Value) -> Result<(), RamBlockError> {
    let ram_bytes = own.ram;
    // Machine types before 4.0 name the block after the QOM path of the memory back end.
    let (ram, others): (Vec<&RamBlock>, Vec<&RamBlock>) = blocks
        .iter()
        .partition(|block| matches!(&*block.name, "ram" | "/objects/ram"));
    let found: Vec<u64> = ram.iter().map(|block| block.bytes).collect();
    if found != [ram_bytes] {
        return Err(RamBlockError::Ram {
            found,
            expected: ram_bytes,
        });
    }
    if own.video > 0 {
        check_video(&others, own.video)?;
    }
    let has_all_synic_pages =
        others.iter().filter(|block| is_synic(block)).count() == own.synic_pages;
    let is_known = |block: &RamBlock| {
        REBUILT.contains(&block.name.as_str())
            || (own.nvram && block.name == NVRAM_BLOCK)
            || (own.tpm && TPM_BLOCKS.iter().any(|(name, ..)| block.name == *name))
            || (has_all_synic_pages && is_synic(block))
            || (own.video > 0 && (is_video(block) || is_video_firmware(block)))
    };
    match others.into_iter().find(|block| !is_known(block)) {
        None => Ok(()),
        Some(block) => Err(RamBlockError::Foreign {
            block: block.name.clone(),
            kib: block.bytes / 1024,
            device: owner(&block.name, pci),
            remedy: remedy(&block.name),
        }),
    }
}

/// The preload library redirects the first mapping of this size, so only one block may have that size.
fn check_video(blocks: &[&RamBlock], expected: u64) -> Result<(), RamBlockError> {
    let candidates = blocks
        .iter()
        .filter(|block| is_video(block) || block.bytes == expected);
    let found: Vec<u64> = candidates.map(|block| block.bytes).collect();
    let is_one = blocks.iter().filter(|block| is_video(block)).count() == 1;
    if is_one && found == [expected] {
        Ok(())
    } else {
        Err(RamBlockError::Video { found, expected })
    }
}

/// The message page or the event page of a vCPU, such as `synic-0-msg-page`.
fn is_synic(block: &RamBlock) -> bool {
    block.name.starts_with("synic-") && block.bytes == SYNIC_PAGE_BYTES as u64
}

fn is_video(block: &RamBlock) -> bool {
    block.name.ends_with("/vga.vram")
}

/// This block is read-only, and the fingerprint covers its file.
fn is_video_firmware(block: &RamBlock) -> bool {
    block.name.ends_with("/vga.rom")
}

/// Describes the block's device. Blocks of PCI devices are named `domain:bus:slot.function/name`.
fn owner(block: &str, pci: &Value) -> String {
    let Some((address, _)) = block.split_once('/').filter(|(path, _)| !path.is_empty()) else {
        return "a device".to_owned();
    };
    match pci_class(address, pci) {
        Some(class) => format!("the {class} at PCI address {address}"),
        None => format!("the device at {address}"),
    }
}

fn pci_class(address: &str, pci: &Value) -> Option<String> {
    let (bus, place) = address.split_once(':')?.1.split_once(':')?;
    let (slot, function) = place.split_once('.')?;
    let number = |text| u64::from_str_radix(text, 16).ok();
    let (bus, slot, function) = (number(bus)?, number(slot)?, number(function)?);
    let devices = pci.as_array()?.iter();
    let device = devices
        .filter_map(|bus| bus["devices"].as_array())
        .flatten()
        .find(|device| {
            device["bus"] == bus && device["slot"] == slot && device["function"] == function
        })?;
    Some(device["class_info"]["desc"].as_str()?.to_owned())
}

fn remedy(block: &str) -> &'static str {
    let name = block.rsplit('/').next().unwrap_or(block);
    if name.contains("vga") || name.contains("vram") || name.contains("qxl") {
        "use <model type='vga'/>, or only the serial console"
    } else if name.starts_with("synic-") {
        "remove <synic> and <stimer> from <hyperv>"
    } else if name.contains("flash") {
        "declare the writable flash with <nvram>"
    } else if name.contains("pmem") || name.contains("nvdimm") || name.contains("mem") {
        "remove the memory device and set all guest memory with memory_mib"
    } else if name.rsplit_once('.').is_some_and(|(_, kind)| kind == "rom") {
        "disable the option ROM (romfile=)"
    } else {
        "remove the device"
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Output of QEMU 7.2 for the engine's default machine.
    const PLAIN: &str = "              Block Name    PSize              Offset               Used              Total
                     ram    4 KiB  0x0000000000000000 0x0000000008000000 0x0000000008000000
    /rom@etc/acpi/tables    4 KiB  0x00000000080c0000 0x0000000000020000 0x0000000000200000
           system.flash0    4 KiB  0x0000000008000000 0x0000000000040000 0x0000000000040000
                isa-bios    4 KiB  0x0000000008040000 0x0000000000020000 0x0000000000020000
                  pc.rom    4 KiB  0x0000000008080000 0x0000000000020000 0x0000000000020000
   /rom@etc/table-loader    4 KiB  0x00000000082c0000 0x0000000000001000 0x0000000000010000
      /rom@etc/acpi/rsdp    4 KiB  0x0000000008300000 0x0000000000001000 0x0000000000001000
";
    /// The line that QEMU 7.2 adds for `-device VGA`.
    const VGA: &str = "   0000:00:02.0/vga.vram    4 KiB  0x00000000080c0000 0x0000000001000000 0x0000000001000000\r\n";
    /// The newer form.
    const NEWER: &str = "              Block Name    PSize              Offset               Used              Total                HVA  RO
                     ram    4 KiB  0x0000000000000000 0x0000000008000000 0x0000000008000000 0x00007f0af7e00000  rw
           system.flash0    4 KiB  0x0000000008000000 0x0000000000040000 0x0000000000040000 0x00007f0aff400000  ro
                  pc.rom    4 KiB  0x0000000008080000 0x0000000000020000 0x0000000000020000 0x00007f0af7c00000  ro
";
    const RAM: u64 = 128 << 20;

    fn verdict(text: &str) -> Result<(), RamBlockError> {
        verdict_with(text, 0)
    }

    fn verdict_with(text: &str, video: u64) -> Result<(), RamBlockError> {
        let pci = json!([{"bus": 0, "devices": [
            {"bus": 0, "slot": 1, "function": 0, "class_info": {"desc": "ISA bridge"}},
            {"bus": 0, "slot": 2, "function": 0, "class_info": {"desc": "VGA controller"}}]}]);
        check(
            &parse(text)?,
            Own {
                ram: RAM,
                video,
                nvram: false,
                tpm: false,
                synic_pages: 0,
            },
            &pci,
        )
    }

    #[test]
    fn ram_and_firmware_are_accepted_in_both_formats() {
        assert_eq!(parse(PLAIN).expect("a list").len(), 7);
        assert_eq!(verdict(PLAIN), Ok(()));
        assert_eq!(verdict(NEWER), Ok(()));
        assert_eq!(verdict(&PLAIN.replace('\n', "\r\n")), Ok(()));
    }

    #[test]
    fn device_memory_is_rejected_with_its_name_and_a_remedy() {
        let text = |line: &str| {
            verdict(&format!("{PLAIN}{line}"))
                .expect_err(line)
                .to_string()
        };
        assert_eq!(
            text(VGA),
            "cannot replicate RAM block \"0000:00:02.0/vga.vram\": use <model type='vga'/>, or only the serial console (the \
             VGA controller at PCI address 0000:00:02.0 has 16384 KiB of device memory)"
        );
        for (name, expected) in [
            ("pmem0", "remove the memory device"),
            ("system.flash1", "writable flash"),
            ("synic-0-msg-page", "remove <synic>"),
            (
                "0000:00:01.0/e1000.rom",
                "the ISA bridge at PCI address 0000:00:01.0",
            ),
            ("0000:00:07.0/x.rom", "the device at 0000:00:07.0"),
            ("0000:00:03.0/virtio-net-pci.rom", "romfile="),
            ("/rom@etc/acpi/other", "a device has 16384 KiB"),
            ("shmem name", "RAM block \"shmem name\""),
        ] {
            let line = VGA.replace("0000:00:02.0/vga.vram", name);
            assert!(text(&line).contains(expected), "{}", text(&line));
        }
    }

    #[test]
    fn video_memory_must_be_the_only_block_of_its_size() {
        let rom = VGA
            .replace("vga.vram", "vga.rom")
            .replace("1000000", "0010000");
        assert_eq!(
            verdict_with(&format!("{PLAIN}{VGA}{rom}"), 16 << 20),
            Ok(())
        );
        let twice = VGA.replace("02.0", "03.0");
        let other = VGA.replace("vga.vram", "x.ram");
        for (text, video, found) in [
            (PLAIN.to_owned(), 16 << 20, vec![]),
            (format!("{PLAIN}{VGA}"), 8 << 20, vec![16 << 20]),
            (format!("{PLAIN}{VGA}{twice}"), 16 << 20, vec![16 << 20; 2]),
            (format!("{PLAIN}{VGA}{other}"), 16 << 20, vec![16 << 20; 2]),
            (format!("{PLAIN}{other}"), 16 << 20, vec![16 << 20]),
        ] {
            let refused = RamBlockError::Video {
                found,
                expected: video,
            };
            assert_eq!(verdict_with(&text, video), Err(refused), "{text}");
        }
        assert!(matches!(
            verdict(&format!("{PLAIN}{rom}")),
            Err(RamBlockError::Foreign { .. })
        ));
    }

    #[test]
    fn unexpected_guest_ram_is_rejected() {
        for (from, to, found) in [
            ("      ram ", "   pc.ram ", vec![]),
            (
                "0x0000000008000000 0x0000000008000000\n",
                "0x0000000004000000 0x0000000004000000\n",
                vec![RAM / 2],
            ),
        ] {
            let text = PLAIN.replacen(from, to, 1);
            assert_ne!(text, PLAIN);
            assert_eq!(
                verdict(&text),
                Err(RamBlockError::Ram {
                    found,
                    expected: RAM
                })
            );
        }
    }

    #[test]
    fn malformed_block_lists_are_rejected() {
        for text in [
            String::new(),
            "unknown command: 'info ramblock'".to_owned(),
            PLAIN.replace("PSize", "Page"),
            PLAIN.replace("4 KiB", "4KiB"),
            PLAIN.replacen("0x00000000080c0000", "080c0000", 1),
            PLAIN.replacen(
                "0x0000000000020000 0x0000000000200000",
                "0x0000000000200000 0x0000000000020000",
                1,
            ),
            NEWER.replacen("  ro", "  r?", 1),
            NEWER.replacen("  ro", "", 1),
            format!("{PLAIN}    4 KiB  0x0 0x1 0x1\n"),
        ] {
            assert!(
                matches!(parse(&text), Err(RamBlockError::Format { .. })),
                "{text}"
            );
        }
    }
}
