use super::*;
use proptest::collection::vec;
use proptest::prelude::*;

#[derive(Debug, Clone)]
enum Step {
    Write(usize),
    Collect(u8),
    Cool,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (0..4000usize).prop_map(Step::Write),
        2 => (1..=255u8).prop_map(Step::Collect),
        1 => Just(Step::Cool),
    ]
}

/// Reports a write to the policy in the same way as the tracker.
fn write(hotness: &mut Hotness, page: usize) {
    let chunk = hotness.chunk_of(page);
    if hotness.is_hot(chunk) {
        hotness.written(page..page + 1);
    } else if hotness.write(page, true) == FaultAction::MakeHot {
        hotness.mark_hot(chunk);
    }
}

fn collect(hotness: &mut Hotness, times: u32) {
    for _ in 0..times {
        hotness.tick();
    }
}

fn cool_all(hotness: &mut Hotness) -> Vec<Range<usize>> {
    let mut cooled = Vec::new();
    while let Some(chunks) = hotness.idle() {
        hotness.cool(chunks.clone());
        cooled.push(chunks);
    }
    cooled
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]
    /// Only idle hot chunks are cooled, in bounded batches. `split` partitions a range into hot and cold parts.
    #[test]
    fn only_idle_hot_chunks_are_cooled(steps in vec(step(), 1..300), from in 0..4000usize, length in 1..500usize) {
        let mut hotness = Hotness::new(4000, 1 << 16);
        let mut last_write = vec![None; hotness.chunk_of(3999) + 1];
        let mut now = 0u32;
        for step in steps {
            match step {
                Step::Write(page) => {
                    write(&mut hotness, page);
                    last_write[hotness.chunk_of(page)] = Some(now);
                }
                Step::Collect(times) => {
                    collect(&mut hotness, u32::from(times));
                    now += u32::from(times);
                }
                Step::Cool => {
                    if let Some(chunks) = hotness.idle() {
                        prop_assert!(hotness.pages_of(chunks.clone()).len() <= CHUNK_PAGES);
                        for chunk in chunks.clone() {
                            prop_assert!(hotness.is_hot(chunk));
                            prop_assert!(last_write[chunk].is_none_or(|at| now - at >= COOLING_AGE));
                        }
                        hotness.cool(chunks.clone());
                        prop_assert!(chunks.into_iter().all(|chunk| !hotness.is_hot(chunk)));
                    }
                }
            }
        }
        let range = from..(from + length).min(4000);
        let mut at = range.start;
        while at < range.end {
            let (part, is_hot) = hotness.split(at..range.end);
            prop_assert!(part.start == at && part.end > at && part.end <= range.end);
            prop_assert!(part.clone().all(|page| hotness.is_hot(hotness.chunk_of(page)) == is_hot));
            at = part.end;
        }
        let mut hot = Vec::new();
        let mut next = 0;
        while let Some(run) = hotness.next_hot(next, usize::MAX) {
            next = run.end;
            hot.extend(run);
        }
        let expected: Vec<usize> = (0..4000).filter(|&page| hotness.is_hot(hotness.chunk_of(page))).collect();
        prop_assert_eq!(hot, expected);
    }

    #[test]
    fn all_chunks_of_an_idle_guest_eventually_turn_cold(pages in vec(0..100_000usize, 1..2000)) {
        let mut hotness = Hotness::new(100_000, 1 << 16);
        for page in pages {
            for _ in 0..HEATING_WRITES {
                write(&mut hotness, page);
            }
        }
        prop_assert!(hotness.hot_pages() > 0);
        collect(&mut hotness, COOLING_AGE);
        // Each search is bounded and continues where the previous one stopped.
        for _ in 0..10 {
            cool_all(&mut hotness);
        }
        prop_assert_eq!(hotness.hot_pages(), 0);
    }
}

#[test]
fn only_frequent_writes_make_a_chunk_hot() {
    let mut hotness = Hotness::new(4096, 1 << 16);
    for page in [0, 1, 2, 3] {
        write(&mut hotness, page);
    }
    assert!(hotness.is_hot(0), "a burst");
    for _ in 0..2 * HALF_LIFE {
        write(&mut hotness, 64);
        collect(&mut hotness, 5);
        write(&mut hotness, 128);
        collect(&mut hotness, 3 * HALF_LIFE);
    }
    assert!(
        hotness.is_hot(0) && !hotness.is_hot(1) && !hotness.is_hot(2),
        "rare"
    );
    for _ in 0..HEATING_WRITES {
        write(&mut hotness, 64);
        collect(&mut hotness, 1);
    }
    assert!(hotness.is_hot(1), "in every collection");
}

#[test]
fn a_sequential_writer_takes_one_fault_for_each_chunk() {
    let mut hotness = Hotness::new(4096, 1 << 16);
    (64..128).for_each(|page| write(&mut hotness, page));
    for page in [128, 192, 256] {
        assert_eq!(hotness.write(page, true), FaultAction::MarkChunkDirty);
    }
    collect(&mut hotness, 1);
    assert_eq!(hotness.write(300, true), FaultAction::MarkChunkDirty);
    assert_eq!(hotness.next_queued(), None);
    collect(&mut hotness, 2);
    for page in [320, 384] {
        assert_eq!(hotness.write(page, true), FaultAction::MarkDirty);
    }
}

#[test]
fn scattered_writes_heat_their_group() {
    let mut hotness = Hotness::new(4096, 1 << 16);
    for chunk in 20..20 + GROUP_HEATING_CHUNKS {
        assert_eq!(hotness.next_queued(), None);
        write(&mut hotness, chunk * CHUNK_PAGES + 5);
    }
    assert!(std::iter::from_fn(|| hotness.next_queued()).eq(16..32));
}

#[test]
fn adjacent_hot_chunks_share_a_mapping() {
    let mut hotness = Hotness::new(100 * CHUNK_PAGES, 3);
    (CHUNK_PAGES..100 * CHUNK_PAGES).for_each(|page| write(&mut hotness, page));
    assert_eq!((hotness.hot.count(), hotness.mappings), (99, 2));
}

#[test]
fn only_short_idle_gaps_stay_hot() {
    let mut hotness = Hotness::new(64 * 100, 1 << 16);
    (0..100).for_each(|chunk| hotness.mark_hot(chunk));
    let busy = |chunk: usize| chunk < 20 || chunk == 20 + GAP_CHUNKS || chunk > 60;
    for _ in 0..COOLING_AGE {
        hotness.tick();
        for chunk in (0..100).filter(|&chunk| busy(chunk)) {
            hotness.written(hotness.pages_of(chunk..chunk + 1));
        }
    }
    cool_all(&mut hotness);
    let cold: Vec<usize> = (0..100).filter(|&chunk| !hotness.is_hot(chunk)).collect();
    assert_eq!(cold, (21 + GAP_CHUNKS..=60).collect::<Vec<_>>());
}

#[test]
fn transitions_and_mappings_stay_bounded_in_a_terabyte_guest() {
    let mut hotness = Hotness::new(1 << 28, 1000);
    for chunk in (0..4000).step_by(2) {
        (0..HEATING_WRITES).for_each(|_| write(&mut hotness, chunk * CHUNK_PAGES));
    }
    assert_eq!(hotness.hot_pages(), 500 * CHUNK_PAGES);
    assert_eq!(hotness.pages_of(0..1).len(), CHUNK_PAGES);
}
