//! Enforces the form of the two roles: a few files implement the role and call each other in one direction, and no part sees it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use syn::visit::{self, Visit};
use syn::{Expr, ExprMethodCall, Ident, ImplItemFn, ItemImpl, Type};

/// A file may call the role's methods in the files after it. Put new state and its transitions in a part, not in a further file.
type Order = [&'static str; 6];

const PRIMARY: Order = [
    "event_loop.rs",
    "startup.rs",
    "commands.rs",
    "connection.rs",
    "mod.rs",
    "conditions.rs",
];
const SECONDARY: Order = [
    "event_loop.rs",
    "commands.rs",
    "promotion.rs",
    "frames.rs",
    "connection.rs",
    "mod.rs",
];

/// What one file does with a role. The arguments of macros are ignored.
#[derive(Default)]
struct Usage {
    role: &'static str,
    names_role: bool,
    /// The role's methods that the file defines.
    defined: BTreeSet<String>,
    /// The role's methods that they use.
    called: BTreeSet<String>,
    /// The role's methods that tell a part of the end of the link.
    closers: BTreeSet<String>,
    is_in_role: bool,
    method: String,
}

impl Visit<'_> for Usage {
    fn visit_ident(&mut self, name: &Ident) {
        self.names_role |= name == self.role;
    }

    fn visit_item_impl(&mut self, item: &ItemImpl) {
        self.is_in_role = matches!(&*item.self_ty, Type::Path(it) if it.path.segments.iter().any(|part| part.ident == self.role));
        visit::visit_item_impl(self, item);
        self.is_in_role = false;
    }

    fn visit_impl_item_fn(&mut self, item: &ImplItemFn) {
        self.method = item.sig.ident.to_string();
        if self.is_in_role {
            self.defined.insert(self.method.clone());
        }
        visit::visit_impl_item_fn(self, item);
    }

    fn visit_expr_method_call(&mut self, call: &ExprMethodCall) {
        let is_role =
            |path: &syn::Path| path.is_ident("self") || path.is_ident(&self.role.to_lowercase());
        if self.is_in_role && matches!(&*call.receiver, Expr::Path(it) if is_role(&it.path)) {
            self.called.insert(call.method.to_string());
        }
        if self.is_in_role && call.method == "lose_link" {
            self.closers.insert(self.method.clone());
        }
        visit::visit_expr_method_call(self, call);
    }

    fn visit_path(&mut self, path: &syn::Path) {
        match &path.segments.iter().collect::<Vec<_>>()[..] {
            [owner, method] if self.is_in_role && owner.ident == "Self" => {
                self.called.insert(method.ident.to_string());
            }
            // A variant of another type, such as `Role::Primary`.
            [owner, _]
                if owner.ident.to_string().starts_with(char::is_uppercase)
                    && owner.ident != self.role =>
            {
                return;
            }
            _ => {}
        }
        visit::visit_path(self, path);
    }
}

/// Reads the files below `folder`.
fn read(folder: &Path, role: &'static str) -> BTreeMap<String, Usage> {
    let (mut files, mut pending) = (BTreeMap::new(), vec![folder.to_owned()]);
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            let entries = fs::read_dir(path).expect("read a source folder");
            pending.extend(entries.map(|entry| entry.expect("read a source folder").path()));
        } else {
            let text = fs::read_to_string(&path).expect("read a source file");
            let mut usage = Usage {
                role,
                ..Usage::default()
            };
            usage.visit_file(&syn::parse_file(&text).expect("parse a source file"));
            let name = path.strip_prefix(folder).expect("a file in the folder");
            files.insert(name.display().to_string(), usage);
        }
    }
    files
}

fn violations(folder: &Path, role: &'static str, order: &[&str]) -> Vec<String> {
    let (files, mut found) = (read(folder, role), Vec::new());
    for (name, usage) in &files {
        let Some(rank) = order.iter().position(|file| file == name) else {
            if usage.names_role {
                found.push(format!(
                    "{name} names {role}: borrow the parts that it needs"
                ));
            }
            continue;
        };
        for earlier in &order[..rank] {
            let upward = usage.called.intersection(&files[*earlier].defined);
            found.extend(
                upward.map(|method| {
                    format!("{name} calls {method} in {earlier}: return what happened")
                }),
            );
        }
        let others = usage
            .closers
            .iter()
            .filter(|method| *method != "close_link");
        found.extend(
            others.map(|method| format!("{method} in {name} ends the link: call close_link")),
        );
    }
    found
}

#[test]
fn roles_keep_their_form() {
    for (role, order) in [("Primary", PRIMARY), ("Secondary", SECONDARY)] {
        let folder = crate::source().join("role").join(role.to_lowercase());
        let found = violations(&folder, role, &order);
        assert!(found.is_empty(), "{role}: {found:#?}");
    }
}

#[test]
fn each_breach_of_the_form_is_found() {
    let folder = tempfile::tempdir().expect("create a folder");
    for (file, text) in [
        (
            "high.rs",
            "impl Primary { fn step(&self) { self.close_link(); } fn wait() {} }",
        ),
        (
            "low.rs",
            "impl Primary { fn close_link(&self) { self.part.lose_link(); self.step(); } }",
        ),
        (
            "lower.rs",
            "impl Primary { fn cut(&self) { self.part.lose_link(); Self::wait(); } }",
        ),
        (
            "part.rs",
            "impl Part { fn step(&self) { self.wait(Role::Primary); } }",
        ),
        ("spy.rs", "fn look(primary: &super::Primary) {}"),
    ] {
        fs::write(folder.path().join(file), text).expect("write a source file");
    }
    assert_eq!(
        violations(folder.path(), "Primary", &["high.rs", "low.rs", "lower.rs"]),
        [
            "low.rs calls step in high.rs: return what happened",
            "lower.rs calls wait in high.rs: return what happened",
            "cut in lower.rs ends the link: call close_link",
            "spy.rs names Primary: borrow the parts that it needs",
        ]
    );
}
