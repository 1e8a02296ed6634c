//! Reads the engine's import graph from its sources. Test code and the arguments of macros are ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use syn::visit::{self, Visit};
use syn::{Attribute, ImplItemFn, ItemMod, ItemUse, Meta, UseTree, Visibility};

/// A module or item path, without `crate`.
pub type Name = Vec<String>;

/// Maps each module to the modules that define the items that it uses.
pub type Graph = BTreeMap<Name, BTreeSet<Name>>;

/// The paths in one source file, as written.
#[derive(Default)]
struct Module {
    children: Vec<String>,
    /// The target of each name that a `use` declares.
    aliases: BTreeMap<String, Name>,
    paths: Vec<Name>,
}

fn is_test_only(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        matches!(&attribute.meta, Meta::List(list) if list.path.is_ident("cfg") && list.tokens.to_string() == "test")
    })
}

impl Module {
    fn add_use(&mut self, mut path: Name, tree: &UseTree) {
        let (target, alias) = match tree {
            UseTree::Path(step) => {
                path.push(step.ident.to_string());
                return self.add_use(path, &step.tree);
            }
            UseTree::Group(group) => {
                for tree in &group.items {
                    self.add_use(path.clone(), tree);
                }
                return;
            }
            UseTree::Glob(_) => return self.paths.push(path),
            UseTree::Name(name) => (&name.ident, None),
            UseTree::Rename(name) => (&name.ident, Some(name.rename.to_string())),
        };
        if target != "self" {
            path.push(target.to_string());
        }
        let alias = alias.unwrap_or_else(|| path[path.len() - 1].clone());
        self.aliases.insert(alias, path.clone());
        self.paths.push(path);
    }
}

impl Visit<'_> for Module {
    fn visit_item_mod(&mut self, item: &ItemMod) {
        if !is_test_only(&item.attrs) {
            assert!(
                item.content.is_none(),
                "move the inline module {} to a file",
                item.ident
            );
            self.children.push(item.ident.to_string());
        }
    }

    fn visit_item_use(&mut self, item: &ItemUse) {
        if !is_test_only(&item.attrs) {
            self.add_use(Name::new(), &item.tree);
        }
    }

    fn visit_impl_item_fn(&mut self, item: &ImplItemFn) {
        if !is_test_only(&item.attrs) {
            visit::visit_impl_item_fn(self, item);
        }
    }

    fn visit_visibility(&mut self, _: &Visibility) {}

    fn visit_path(&mut self, path: &syn::Path) {
        // A single name is local, or comes from a `use`.
        if path.segments.len() > 1 {
            let names = path.segments.iter().map(|part| part.ident.to_string());
            self.paths.push(names.collect());
        }
        visit::visit_path(self, path);
    }
}

/// Adds the module `name` and its descendants to `modules`.
fn read(source: &Path, name: Name, modules: &mut BTreeMap<Name, Module>) {
    let stem = source.join(name.join("/"));
    let file = [
        stem.join("lib.rs"),
        stem.join("mod.rs"),
        stem.with_extension("rs"),
    ]
    .into_iter()
    .find(|file| file.is_file())
    .expect("every module has a file");
    let text = fs::read_to_string(file).expect("read a source file");
    let mut module = Module::default();
    module.visit_file(&syn::parse_file(&text).expect("parse a source file"));
    for child in module.children.clone() {
        read(source, [name.clone(), vec![child]].concat(), modules);
    }
    modules.insert(name, module);
}

/// Returns the module that defines `path` as written in `from`. Follows re-exports. A path into another crate gives the module
/// that imports it.
fn resolve(modules: &BTreeMap<Name, Module>, from: &Name, path: &[String]) -> Name {
    let mut at = from.clone();
    for (index, step) in path.iter().enumerate() {
        let module = &modules[&at];
        match step.as_str() {
            "crate" => at.clear(),
            "super" => drop(at.pop()),
            "self" => {}
            _ if module.children.contains(step) => at.push(step.clone()),
            _ => {
                // `use name::name` refers to another crate.
                let target = module.aliases.get(step).filter(|target| target[0] != *step);
                return match target {
                    Some(target) => resolve(modules, &at, &[target, &path[index + 1..]].concat()),
                    None => at,
                };
            }
        }
    }
    at
}

/// Reads the library crate in the folder `source`.
pub fn graph(source: &Path) -> Graph {
    let mut modules = BTreeMap::new();
    read(source, Name::new(), &mut modules);
    let imports = modules.iter().map(|(name, module)| {
        let targets = (module.paths.iter()).map(|path| resolve(&modules, name, path));
        (
            name.clone(),
            targets.filter(|target| target != name).collect(),
        )
    });
    imports.collect()
}
