//! Moves QEMU's RESUME event to the moment at which the last vCPU enters KVM.
//!
//! QEMU sends the event before it restarts the devices (`vm_prepare_start`, system/cpus.c). Each vCPU's thread must then wake
//! up, take QEMU's global lock and write its state back. The guest feels all of that as a part of the pause.

use std::time::Duration;

use kemari_guest_clock::Page;

use crate::guest::GuestEvent;

/// Holds a RESUME event back until its time is known.
#[derive(Debug, Default)]
pub struct ResumeDelay {
    /// The time of the held event.
    resumed_at: Option<Duration>,
    /// The stop that has ended the wait.
    stop: Option<GuestEvent>,
}

impl ResumeDelay {
    /// Returns the next event of `source`. The next stop ends the wait for a vCPU that has not run.
    pub fn next(
        &mut self,
        page: &Page,
        mut source: impl FnMut() -> Option<GuestEvent>,
    ) -> Option<GuestEvent> {
        loop {
            if (self.stop.is_some() || page.have_vcpus_resumed())
                && let Some(at) = self.resumed_at.take()
            {
                let lag = Duration::from_nanos(page.resume_lag_ns());
                return Some(GuestEvent::Resumed(at + lag));
            }
            match self.stop.take().or_else(&mut source)? {
                GuestEvent::Resumed(at) => self.resumed_at = Some(at),
                stop @ GuestEvent::Stopped(_) if self.resumed_at.is_some() => {
                    self.stop = Some(stop);
                }
                event => return Some(event),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::clock_page::ClockPage;

    const fn us(count: u64) -> Duration {
        Duration::from_micros(count)
    }

    fn page_with(vcpus: usize) -> ClockPage {
        let page = ClockPage::create().expect("a page");
        for _ in 0..vcpus {
            page.add_vcpu();
        }
        page
    }

    fn events(delay: &mut ResumeDelay, page: &Page, queued: &[GuestEvent]) -> Vec<GuestEvent> {
        let mut queued = queued.iter().cloned();
        std::iter::from_fn(|| delay.next(page, || queued.next())).collect()
    }

    #[test]
    fn the_pause_ends_with_the_last_vcpu() {
        let (page, mut delay) = (page_with(2), ResumeDelay::default());
        for _ in 0..2 {
            page.note_stop(1);
            let queued = [GuestEvent::Resumed(us(1000)), GuestEvent::Reset];
            assert_eq!(events(&mut delay, &page, &queued), [GuestEvent::Reset]);
            page.note_start(500_000, 0);
            page.note_vcpu_resumed(300_000);
            assert_eq!(events(&mut delay, &page, &[]), []);
            page.note_vcpu_resumed(200_000);
            assert_eq!(
                events(&mut delay, &page, &[]),
                [GuestEvent::Resumed(us(1300))]
            );
        }
        assert_eq!(page.paused_ns(), 2 * 800_000);
    }

    #[test]
    fn a_stop_ends_the_wait_for_a_vcpu_that_never_runs() {
        let (page, mut delay) = (page_with(2), ResumeDelay::default());
        page.note_start(1, 0);
        page.note_vcpu_resumed(40_000);
        let queued = [GuestEvent::Resumed(us(1000)), GuestEvent::Stopped(us(9000))];
        let expected = [GuestEvent::Resumed(us(1040)), GuestEvent::Stopped(us(9000))];
        assert_eq!(events(&mut delay, &page, &queued), expected);
    }

    #[test]
    fn events_are_unchanged_under_tcg() {
        let queued = [GuestEvent::Resumed(us(1000)), GuestEvent::Stopped(us(9000))];
        assert_eq!(
            events(&mut ResumeDelay::default(), &page_with(0), &queued),
            queued
        );
    }
}
