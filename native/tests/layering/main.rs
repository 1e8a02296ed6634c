//! Enforces the engine's layers. See docs/internals/architecture.md.

mod imports;
mod roles;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use imports::{Graph, Name};

/// A module may import its own layer and those before it. The most specific entry determines a module's layer.
const LAYERS: &[&[&str]] = &[
    &["limits", "support", "wire::limits"],
    &[
        "output_buffer",
        "support::interfaces",
        "support::page_set",
        "support::unix_listener",
        "sys",
    ],
    &[
        "checkpoint::policy",
        "checkpoint::tuning",
        "compare",
        "definition",
        "spec",
    ],
    &["disk", "network", "release", "wire"],
    &["backup", "console", "link", "respawn"],
    &["guest"],
    &["checkpoint"],
    &["control"],
    &["role"],
    &["host"],
    &["run"],
    &["selftest"],
];

static GRAPH: LazyLock<Graph> = LazyLock::new(|| imports::graph(&source()));

fn source() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src")
}

fn name(path: &str) -> Name {
    path.split("::").map(str::to_owned).collect()
}

fn layer_of(module: &Name) -> usize {
    let entries = (LAYERS.iter().enumerate())
        .flat_map(|(layer, paths)| paths.iter().map(move |path| (name(path), layer)));
    let found = entries
        .filter(|(prefix, _)| module.starts_with(prefix))
        .max_by_key(|(prefix, _)| prefix.len());
    let (_, layer) = found.unwrap_or_else(|| panic!("add {} to LAYERS", module.join("::")));
    layer
}

/// Lists the imports for which `is_wrong` holds.
fn imports_where(graph: &Graph, is_wrong: impl Fn(&Name, &Name) -> bool) -> Vec<String> {
    let all = (graph.iter()).flat_map(|(from, targets)| targets.iter().map(move |to| (from, to)));
    all.filter(|(from, to)| is_wrong(from, to))
        .map(|(from, to)| format!("{} -> {}", from.join("::"), to.join("::")))
        .collect()
}

/// Whether the import of `to` by `from` lies on a cycle. A module may use the items that its ancestors define.
fn is_on_cycle(graph: &Graph, from: &Name, to: &Name) -> bool {
    let (mut seen, mut pending) = (BTreeSet::new(), vec![(from, to)]);
    while let Some((importer, module)) = pending.pop() {
        if !importer.starts_with(module) && seen.insert(module) {
            pending.extend(graph[module].iter().map(|next| (module, next)));
        }
    }
    seen.contains(from)
}

#[test]
fn imports_go_one_way() {
    let upward = imports_where(&GRAPH, |from, to| {
        !from.is_empty() && from.first() != to.first() && layer_of(to) > layer_of(from)
    });
    assert!(upward.is_empty(), "imports of a higher layer: {upward:#?}");
}

#[test]
fn files_form_no_import_cycle() {
    let cycles = imports_where(&GRAPH, |from, to| is_on_cycle(&GRAPH, from, to));
    assert!(cycles.is_empty(), "imports on a cycle: {cycles:#?}");
}

#[test]
fn only_the_host_depends_on_a_hypervisor() {
    let (qemu, xen) = (name("guest::qemu"), name("guest::xen"));
    // `GuestError` carries their errors. QEMU is also Xen's device model. The selftest examines QEMU itself.
    let allowed = ["guest::xen", "guest::error", "host", "run", "selftest"].map(name);
    let others = imports_where(&GRAPH, |from, to| {
        (to.starts_with(&xen) || (to.starts_with(&qemu) && !from.starts_with(&qemu)))
            && !allowed.iter().any(|prefix| from.starts_with(prefix))
    });
    assert!(others.is_empty(), "use the traits of guest/vm: {others:#?}");
}

#[test]
fn cycle_through_a_re_export_is_found() {
    let folder = tempfile::tempdir().expect("create a folder");
    for (file, text) in [
        (
            "lib.rs",
            "mod a; mod b; mod c; pub use b::B; struct Root(a::A);",
        ),
        ("a.rs", "use super::{B, Root}; pub struct A;"),
        ("b.rs", "pub struct B(crate::a::A, crate::c::C);"),
        ("c.rs", "pub struct C; #[cfg(test)] use crate::b::B;"),
    ] {
        fs::write(folder.path().join(file), text).expect("write a source file");
    }
    let graph = imports::graph(folder.path());
    let cycles = imports_where(&graph, |from, to| is_on_cycle(&graph, from, to));
    assert_eq!(cycles, ["a -> b", "b -> a"]);
}

#[test]
fn only_sys_contains_unsafe_code() {
    let mut pending = vec![source()];
    while let Some(path) = pending.pop() {
        if path.is_dir() && path != source().join("sys") {
            let entries = fs::read_dir(path).expect("read a source folder");
            pending.extend(entries.map(|entry| entry.expect("read a source folder").path()));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path).expect("read a source file");
            let code = text
                .lines()
                .filter(|line| !line.trim_start().starts_with("//"));
            let mut words =
                code.flat_map(|line| line.split(|c: char| !c.is_alphanumeric() && c != '_'));
            assert!(
                !words.any(|word| word == "unsafe"),
                "move the unsafe code of {} to sys/",
                path.display()
            );
        }
    }
}
