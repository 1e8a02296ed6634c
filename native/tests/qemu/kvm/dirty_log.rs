//! The `kvm-log` tracker and its defences, with the guest of [`super::writer`].

use std::collections::BTreeSet;
use std::fs;

use kemari_engine::guest::accel::Accel;
use kemari_engine::guest::dirty::TrackerError;
use kemari_engine::guest::dirty::choice::{Kind, choose};
use kemari_engine::guest::{GuestError, RunControl, Vm};
use kemari_engine::limits::PAGE_BYTES;
use kemari_engine::spec::TrackerPreference;
use linux_raw_sys::ioctl::{UFFDIO_CONTINUE, UFFDIO_REGISTER, UFFDIO_WRITEPROTECT};
use rustix::fs::{FallocateFlags, fallocate};

use super::firmware::ram_file;
use super::in_kvm_lab;
use super::oracle::Oracle;
use super::writer::{Area, start_guest};
use crate::common::seccomp::disable_ioctl;
use crate::common::{Lab, eventually, kvm};

const KVM_CHECK_EXTENSION: u32 = 0xae03;
const KVM_GET_DIRTY_LOG: u32 = 0x4010_ae42;

/// The areas in which the guest has changed a byte.
fn written_areas(oracle: &Oracle) -> BTreeSet<Area> {
    let pages = 0..oracle.reported.capacity();
    let ram = &oracle.guest.ram;
    let is_written = |page: &usize| ram.differs(page * PAGE_BYTES, &[0; PAGE_BYTES]);
    pages.filter(is_written).filter_map(Area::of).collect()
}

/// Runs epochs until each writer has written. Returns the areas of the missed pages.
fn run_all_writers(oracle: &mut Oracle) -> BTreeSet<Area> {
    let (mut missed, mut epochs) = (BTreeSet::new(), 0);
    eventually("every kind of write", || {
        let pages = oracle.epoch().expect("tracking");
        missed.extend(pages.into_iter().filter_map(Area::of));
        epochs += 1;
        if epochs % 20 != 0 {
            return None;
        }
        let written = written_areas(oracle);
        println!("after {epochs} epochs: {written:?}");
        (written == Area::used()).then_some(())
    });
    missed
}

/// Runs `test` with this kernel's source of QEMU's own writes, and then with minor faults.
fn with_each_source(test: impl Fn(&Lab) + Sync) {
    in_kvm_lab(&test);
    in_kvm_lab(|lab| {
        disable_ioctl(UFFDIO_WRITEPROTECT, libc::EINVAL);
        test(lab);
    });
}

#[test]
fn no_kind_of_write_is_missed() {
    with_each_source(|lab| {
        let mut oracle = Oracle::new(start_guest(lab));
        assert_eq!(run_all_writers(&mut oracle), BTreeSet::new());
        let compared = |oracle: &Oracle| {
            let counts = oracle.guest.tracker_counts();
            counts.expect("counts").compared_pages
        };
        assert!((1..oracle.reported.capacity() / 100).contains(&compared(&oracle)));
        // The pages of a paused guest leave the working set, so both sources must report them again.
        eventually("an empty working set", || {
            assert_eq!(oracle.checkpoint().expect("tracking"), [0; 0]);
            (compared(&oracle) < 2).then_some(())
        });
        oracle.assert_epochs(20);
        oracle.guest.reset().expect("reset");
        oracle.assert_epochs(20);
        oracle.guest.resume().expect("resume");
        oracle.restart();
        oracle.assert_epochs(20);
        // KVM may map the neighbours of a page, but a new slot must not report all its pages.
        let unused = Area::Sweep.start() / PAGE_BYTES - 100;
        assert!(!oracle.reported.contains(unused));
    });
}

/// After a failover, KVM has mapped no page. A guest that reads a large cache must not send all of it.
#[test]
fn first_read_of_a_page_is_not_a_write() {
    let reported_reads = |lab: &Lab| {
        let mut oracle = Oracle::new(start_guest(lab));
        assert_eq!(run_all_writers(&mut oracle), BTreeSet::new());
        let reported = oracle.reported.runs().flatten().filter_map(Area::of);
        reported.filter(|area| *area == Area::Read).count()
    };
    in_kvm_lab(|lab| assert_eq!(reported_reads(lab), 0));
    // A KVM without hardware virtualization emulates this guest, and maps none of its pages.
    if kvm::is_required() {
        in_kvm_lab(|lab| {
            disable_ioctl(UFFDIO_WRITEPROTECT, libc::EINVAL);
            assert_ne!(reported_reads(lab), 0, "the control, with minor faults");
        });
    }
}

#[test]
fn oracle_fails_without_the_dirty_log() {
    in_kvm_lab(|lab| {
        disable_ioctl(KVM_GET_DIRTY_LOG, 0);
        let missed = run_all_writers(&mut Oracle::new(start_guest(lab)));
        let logged = [Area::Vcpu, Area::Emulator, Area::Kvmclock];
        assert!(missed.is_superset(&logged.into()), "{missed:?}");
        assert!(
            missed.is_disjoint(&[Area::Device, Area::Smm, Area::Video].into()),
            "{missed:?}"
        );
    });
}

#[test]
fn oracle_fails_without_minor_faults() {
    in_kvm_lab(|lab| {
        disable_ioctl(UFFDIO_WRITEPROTECT, libc::EINVAL);
        disable_ioctl(UFFDIO_REGISTER, 0);
        let missed = run_all_writers(&mut Oracle::new(start_guest(lab)));
        assert!(
            missed.is_superset(&[Area::Device, Area::Video].into()),
            "{missed:?}"
        );
        assert!(!missed.contains(&Area::Vcpu), "{missed:?}");
    });
}

#[test]
fn hole_in_guest_ram_fails_the_minor_faults_but_not_the_guest() {
    in_kvm_lab(|lab| {
        disable_ioctl(UFFDIO_WRITEPROTECT, libc::EINVAL);
        let mut oracle = Oracle::new(start_guest(lab));
        let ram = ram_file(oracle.guest.pid());
        let (start, bytes) = (Area::Device.start() as u64, PAGE_BYTES as u64);
        let punch = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        fallocate(&ram, punch, start, bytes).expect("punch a hole");
        // The oracle's comparison would allocate the page again, so the guest runs until its device has written there.
        oracle.guest.resume().expect("resume");
        let next_page = Area::Device.start() + PAGE_BYTES;
        eventually("the guest continues", || {
            (oracle.guest.ram.differs(next_page, &[0; PAGE_BYTES])).then_some(())
        });
        let error = oracle.checkpoint().expect_err("a hole");
        assert!(
            matches!(error, GuestError::Tracker(TrackerError::Hole)),
            "{error}"
        );
        let error = oracle.checkpoint().expect_err("still incomplete");
        assert!(
            matches!(error, GuestError::Tracker(TrackerError::Lost)),
            "{error}"
        );
        oracle.restart();
        oracle.assert_epochs(10);
    });
}

/// The kernel writes to a pinned page without a fault, even after the tracker has unmapped it.
#[test]
fn qemu_has_no_descriptor_that_pins_guest_ram() {
    in_kvm_lab(|lab| {
        let guest = start_guest(lab);
        let process = format!("/proc/{}", guest.pid());
        for entry in fs::read_dir(format!("{process}/fd"))
            .expect("QEMU runs")
            .flatten()
        {
            let target = fs::read_link(entry.path()).expect("a descriptor");
            let target = target.to_string_lossy();
            let number = entry.file_name().to_string_lossy().into_owned();
            let info = fs::read_to_string(format!("{process}/fdinfo/{number}")).expect("fdinfo");
            let flags = info.lines().find_map(|line| line.strip_prefix("flags:"));
            let flags = i32::from_str_radix(flags.expect("flags").trim(), 8).expect("octal");
            assert_eq!(flags & libc::O_DIRECT, 0, "{target}");
            let is_pinning = ["vhost", "vfio", "io_uring"].map(|name| target.contains(name));
            assert_eq!(is_pinning, [false; 3], "{target}");
        }
    });
}

#[test]
fn auto_selects_the_tracker_without_write_protection_and_explains_a_fallback() {
    for (request, errno, reason) in [
        (UFFDIO_CONTINUE, libc::EFAULT, "no userfaultfd minor faults"),
        (KVM_CHECK_EXTENSION, 0, "no KVM_CLEAR_DIRTY_LOG"),
        (KVM_GET_DIRTY_LOG, 0, "does not log emulated atomic writes"),
    ] {
        in_kvm_lab(|_| {
            let auto = || choose(TrackerPreference::Auto, Accel::Kvm, 0).expect("always possible");
            assert_ne!(auto().kind, Kind::KvmLog);
            disable_ioctl(UFFDIO_WRITEPROTECT, libc::EINVAL);
            assert_eq!((auto().kind, auto().reason), (Kind::KvmLog, None));
            disable_ioctl(request, errno);
            let choice = auto();
            assert_eq!(choice.kind, Kind::Compare);
            assert!(
                choice.reason.as_ref().is_some_and(|it| it.contains(reason)),
                "{choice:?}"
            );
            let refusal = choose(TrackerPreference::KvmLog, Accel::Kvm, 0).expect_err("refused");
            assert!(refusal.contains(reason), "{refusal}");
        });
    }
}
