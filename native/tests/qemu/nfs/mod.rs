//! Shared disks on NFS. The suite `nfs` runs these tests.

mod guest;
mod hosts;

use kemari_engine::limits::QMP_TIMEOUT;

use self::guest::with_guest;

/// One guest meets all faults, because a boot in the host VM takes longer than a fault.
fn assert_survives_faults(version: &str, format: &str) {
    with_guest(version, format, |guest| {
        assert_eq!(guest.nfs.clients(), if version == "3" { 0 } else { 2 });
        guest.wait_recall();
        guest.move_away();
        guest.hang_primary();
        guest.stall_server(2 * QMP_TIMEOUT);
        guest.restart_server();
        guest.read_image_on_primary();
        guest.wait_recall();
        guest.cut_power();
    });
}

#[test]
fn raw_on_version_3_keeps_every_write_through_faults() {
    assert_survives_faults("3", "raw");
}

#[test]
fn qcow2_on_version_3_keeps_every_write_through_faults() {
    assert_survives_faults("3", "qcow2");
}

#[test]
fn raw_on_version_4_2_keeps_every_write_through_faults() {
    assert_survives_faults("4.2", "raw");
}

#[test]
fn qcow2_on_version_4_2_keeps_every_write_through_faults() {
    assert_survives_faults("4.2", "qcow2");
}
