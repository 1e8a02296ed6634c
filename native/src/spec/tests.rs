use super::*;

const SAMPLE: &str = include_str!("../../../test/contract/spec/engine.json");
/// The specification of a guest that boots from a disk.
const WITH_DISKS: &str = include_str!("../../../test/contract/spec/disks.json");
const XEN: &str = include_str!("../../../test/contract/spec/engine-xen.json");

fn parse(text: &str) -> Result<Spec, String> {
    let folder = tempfile::tempdir().expect("create a temporary directory");
    let path = folder.path().join("engine.json");
    std::fs::write(&path, text).expect("write");
    Spec::read(&path).map_err(|error| crate::support::report::chain(&error))
}

#[test]
fn the_golden_specifications_are_accepted() {
    let disks = parse(WITH_DISKS).expect("valid").machine.disks;
    assert_eq!(
        disks.iter().map(|disk| disk.boot_order).collect::<Vec<_>>(),
        [Some(1), None]
    );
    assert!(disks[0].marks.is_some() && disks[1].marks.is_none());
    let spec = parse(SAMPLE).expect("valid");
    assert_eq!(spec.machine.memory_mib, 256);
    assert_eq!(spec.guest_addresses(), [[0x52, 0x54, 0, 0x6b, 0, 1]]);
    assert!(spec.silence() >= Duration::from_millis(3 * 100));
    assert_eq!(spec.peers[0].socket_address().to_string(), "10.77.2.2:7900");
}

/// For each `(from, to, expected)`, replaces `from` with `to` in the sample and checks the error.
fn refused(rows: &[(&str, &str, &str)]) {
    refused_in(SAMPLE, rows);
}

fn refused_in(sample: &str, rows: &[(&str, &str, &str)]) {
    for (from, to, expected) in rows {
        assert!(sample.contains(from), "{from}");
        let error = parse(&sample.replace(from, to)).expect_err(to);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn each_bad_value_is_refused_by_name() {
    refused(&[
        ("\"version\": 1", "\"version\": 2", "version is 2"),
        (
            "\"memory_mib\": 256",
            "\"memory_mib\": 3",
            "machine.memory_mib is 3",
        ),
        ("\"vcpus\": 1", "\"vcpus\": 0", "machine.vcpus is 0"),
        (
            "\"topology\": null",
            r#""topology": {"sockets": 65535, "dies": 65535, "cores": 65535, "threads": 65535}"#,
            "machine.topology is 18445618199572250625 CPUs",
        ),
        ("qemu64,svm=off", "qemu64 -monitor", "machine.cpu"),
        ("\"auto\"", "\"xen\"", "unknown variant `xen`"),
        ("\"node\": \"n1\"", "\"nod\": \"n1\"", "unknown field `nod`"),
        ("10.77.2.1", "host.example", "invalid IP address"),
        ("\"node\": \"n2\"", "\"node\": \"n1\"", "peers is n1"),
        (
            "\"peers\": [{",
            r#""peers": [{"node": "n2", "address": "10.77.2.3", "port": 7900}, {"#,
            "peers is n2",
        ),
        (
            "\"peers\": [{",
            r#""peers": [{"node": "n3", "address": "10.77.2.2", "port": 7900}, {"#,
            "peers is 10.77.2.2:7900",
        ),
        ("4194304", "1", "limits.hold_bytes is 1"),
        ("16777216", "1", "limits.max_epoch_bytes is 1"),
        (
            "\"interval_ms\": 20",
            "\"interval_ms\": 0",
            "tuning.interval_ms is 0",
        ),
        ("\"tls\"", "\"ssl\"", "unknown variant `ssl`"),
        (
            "{ \"kind\": \"tls\", \"key\"",
            "{ \"kind\": \"tls\", \"kez\"",
            "kez",
        ),
        (
            "\"transport\"",
            "\"transports\"",
            "unknown field `transports`",
        ),
        (
            "\"time_catch_up_max_ms\": 15000",
            "\"time_catch_up_max_ms\": 86400001",
            "limits.time_catch_up_max_ms is 86400001",
        ),
        (
            "\"wake_latency_us\": 0",
            "\"wake_latency_us\": 2000000001",
            "limits.wake_latency_us is 2000000001",
        ),
    ]);
}

#[test]
fn each_bad_device_is_refused_by_name() {
    refused(&[
        (
            "52:54:00:6b:00:01",
            "52:54:00:6b:00:zz",
            "machine.interfaces: mac is 52:54:00:6b:00:zz",
        ),
        (
            r#"{ "mac""#,
            r#"{ "mac": "52:54:00:6B:00:01", "model": "e1000", "tap": "other", "bridge": null }, { "mac""#,
            "machine.interfaces: mac is 52:54:00:6b:00:01: must be unique per interface",
        ),
        (
            r#"{ "mac""#,
            r#"{ "mac": "52:54:00:6b:00:02", "model": "e1000", "tap": "kvm1", "bridge": null }, { "mac""#,
            "machine.interfaces: tap is kvm1: must be unique per interface",
        ),
        ("\"virtio\"", "\"ne2k_pci\"", "unknown variant `ne2k_pci`"),
        (
            "\"rng\": null",
            r#""rng": {"source": "urandom", "rate": {"bytes": 0, "period_ms": 1000}}"#,
            "machine.rng.rate is 0 bytes in 1000 ms",
        ),
        (
            "\"rng\": null",
            r#""rng": {"source": "egd", "rate": null}"#,
            "unknown variant `egd`",
        ),
        (
            "\"video\": null",
            r#""video": {"memory_mib": 12, "firmware": "/x"}"#,
            "machine.video.memory_mib is 12",
        ),
        (
            "\"vnc\": null",
            r#""vnc": {"address": "127.0.0.1", "port": null}"#,
            "requires machine.video",
        ),
        (
            "\"vnc\": null",
            r#""vnc": {"address": "0.0.0.0", "port": null}"#,
            "machine.vnc.address is 0.0.0.0: must be a loopback address",
        ),
        (
            "\"vnc\": null",
            r#""vnc": {"address": "::1", "port": 80}"#,
            "machine.vnc.port is 80",
        ),
        (
            "\"qemu_arguments\": []",
            r#""qemu_arguments": ["disk.img"]"#,
            "machine.qemu_arguments is disk.img: must start with an option",
        ),
        (
            "\"qemu_arguments\": []",
            r#""qemu_arguments": ["-rtc", ""]"#,
            "machine.qemu_arguments is \"\": each argument must be 1 to 1024 bytes",
        ),
        (
            "\"qemu_arguments\": []",
            r#""qemu_arguments": ["-rtc", "base=utc\u0000"]"#,
            "without control characters",
        ),
        (
            "\"qemu_arguments\": []",
            &format!(
                r#""qemu_arguments": [{}"-S"]"#,
                r#""-S", "#.repeat(crate::limits::QEMU_ARGUMENTS_MAX)
            ),
            "machine.qemu_arguments is 65 arguments: the limit is 64",
        ),
    ]);
}

#[test]
fn boot_source_is_required() {
    refused(&[(
        "\"/var/lib/kemari/images/vmlinuz\"",
        "null",
        "machine.initrd is /var/lib/kemari/images/initrd.gz: requires machine.kernel",
    )]);
    refused_in(
        WITH_DISKS,
        &[
            (
                "\"boot_order\": 1",
                "\"boot_order\": null",
                "machine.kernel is null: set a kernel or give a disk a boot_order",
            ),
            (
                "\"boot_order\": null",
                "\"boot_order\": 1",
                "machine.disks: boot_order is 1: must be unique",
            ),
            (
                "\"cmdline\": \"\"",
                "\"cmdline\": \"quiet\"",
                "machine.cmdline is quiet",
            ),
        ],
    );
}

#[test]
fn a_missing_file_is_named() {
    let error = Spec::read(Path::new("/nonexistent/engine.json")).expect_err("missing");
    assert!(crate::support::report::chain(&error).contains("/nonexistent/engine.json"));
}

#[test]
fn a_xen_guest_is_limited_to_the_hardware_that_works_there() {
    let machine = parse(XEN).expect("valid").machine;
    assert_eq!(machine.disks[0].xen_name().as_deref(), Some("xvda"));
    let (ide, xen) = ("\"bus\": \"ide\"", "\"accel\": \"xen\"");
    refused_in(
        XEN,
        &[
            (xen, "\"accel\": \"kvm\"", "machine.accel is kvm"),
            ("kemari-vm1@n1", "vm\\\"1", "xen.domain is"),
            ("kemari-vm1@n1", "7", "must start with a letter"),
            ("pc-i440fx-7.2", "pc-q35-7.2", "not supported under Xen"),
            ("\"host\"", "\"qemu64\"", "machine.cpu is qemu64"),
            (ide, "\"bus\": \"scsi\"", "needs an IDE address"),
        ],
    );
    let emulated = XEN.replace("\"pv_devices\": true", "\"pv_devices\": false");
    refused_in(
        &emulated,
        &[
            (
                ide,
                "\"bus\": \"virtio\"",
                "virtio: not supported under Xen",
            ),
            (ide, "\"bus\": \"xen\"", "requires machine.xen.pv_devices"),
            ("e1000", "netfront", "requires machine.xen.pv_devices"),
        ],
    );
    refused(&[("\"accel\": \"auto\"", xen, "machine.accel is xen")]);
}
