//! Reads from one file what the rules need: its submodules, and the paths that it names.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use proc_macro2::{Spacing, TokenStream, TokenTree};
use syn::visit_mut::{self, VisitMut};
use syn::{Attribute, Expr, ExprLit, Lit, Meta, UseTree};

/// The segments of a path such as `super::slot::Goal`.
pub type Segments = Vec<String>;

#[derive(Default)]
pub struct Source {
    pub submodules: Vec<Submodule>,
    pub paths: BTreeSet<Segments>,
    /// The path behind each name that a `use` brings into scope.
    pub aliases: BTreeMap<String, Segments>,
    pub implemented_traits: BTreeSet<String>,
    /// The types that the file's free functions take by value.
    pub parameter_types: BTreeSet<String>,
}

/// A module that has a file of its own.
pub struct Submodule {
    pub name: String,
    /// The value of `#[path]`.
    pub file: Option<String>,
}

impl Source {
    pub fn parse(text: &str) -> syn::Result<Self> {
        let mut reader = Reader::default();
        reader.visit_file_mut(&mut syn::parse_file(text)?);
        Ok(reader.source)
    }
}

/// Changes nothing. It implements `VisitMut` because the workspace builds `syn` with that feature anyway.
#[derive(Default)]
struct Reader {
    source: Source,
    /// Set from a `#[cfg(test)]` to the end of the code that carries it.
    in_test_code: bool,
    /// The number of enclosing `mod name { … }` blocks.
    inline_depth: usize,
}

impl Reader {
    /// Visits code that may carry attributes, and ends their effect afterwards.
    fn scoped(&mut self, visit: impl FnOnce(&mut Self)) {
        if !self.in_test_code {
            visit(self);
            self.in_test_code = false;
        }
    }

    fn add_path(&mut self, mut path: Segments) {
        // A single name is local, or a `use` has already recorded its path.
        if self.in_test_code || path.len() < 2 {
            return;
        }

        let within_file = path.iter().take(self.inline_depth).take_while(|name| *name == "super").count();
        self.source.paths.insert(path.split_off(within_file));
    }

    fn add_use(&mut self, mut path: Segments, tree: &UseTree) {
        match tree {
            UseTree::Path(step) => {
                path.push(step.ident.to_string());
                self.add_use(path, &step.tree);
            }
            UseTree::Group(group) => group.items.iter().for_each(|tree| self.add_use(path.clone(), tree)),
            UseTree::Glob(_) => {
                path.push("*".into());
                self.add_path(path);
            }
            UseTree::Name(leaf) => {
                if leaf.ident != "self" {
                    path.push(leaf.ident.to_string());
                }
                self.add_alias(path.last().cloned().unwrap_or_default(), path);
            }
            UseTree::Rename(leaf) => {
                path.push(leaf.ident.to_string());
                self.add_alias(leaf.rename.to_string(), path);
            }
        }
    }

    fn add_alias(&mut self, name: String, path: Segments) {
        // Resolving `use anyhow::anyhow` would never end.
        let names_itself = path.first() == Some(&name);
        if !self.in_test_code && self.inline_depth == 0 && !names_itself {
            self.source.aliases.insert(name, path.clone());
        }
        self.add_path(path);
    }

    /// The arguments of a macro need not be Rust, so this takes any names that are joined by `::`.
    fn add_macro_arguments(&mut self, tokens: TokenStream) {
        let mut path = Segments::new();
        let mut tokens = tokens.into_iter().peekable();

        while let Some(token) = tokens.next() {
            match token {
                TokenTree::Ident(name) => path.push(name.to_string()),
                TokenTree::Group(group) => self.add_macro_arguments(group.stream()),
                TokenTree::Punct(_) | TokenTree::Literal(_) => {}
            }

            if tokens.next_if(begins_double_colon).is_some() {
                tokens.next();
            } else {
                self.add_path(mem::take(&mut path));
            }
        }
    }
}

impl VisitMut for Reader {
    fn visit_attribute_mut(&mut self, attribute: &mut Attribute) {
        self.in_test_code |= is_for_tests(attribute);
    }

    fn visit_item_mut(&mut self, item: &mut syn::Item) {
        self.scoped(|reader| visit_mut::visit_item_mut(reader, item));
    }

    fn visit_impl_item_mut(&mut self, item: &mut syn::ImplItem) {
        self.scoped(|reader| visit_mut::visit_impl_item_mut(reader, item));
    }

    fn visit_field_mut(&mut self, field: &mut syn::Field) {
        self.scoped(|reader| visit_mut::visit_field_mut(reader, field));
    }

    fn visit_variant_mut(&mut self, variant: &mut syn::Variant) {
        self.scoped(|reader| visit_mut::visit_variant_mut(reader, variant));
    }

    fn visit_stmt_mut(&mut self, statement: &mut syn::Stmt) {
        self.scoped(|reader| visit_mut::visit_stmt_mut(reader, statement));
    }

    fn visit_arm_mut(&mut self, arm: &mut syn::Arm) {
        self.scoped(|reader| visit_mut::visit_arm_mut(reader, arm));
    }

    fn visit_item_mod_mut(&mut self, module: &mut syn::ItemMod) {
        self.inline_depth += 1;
        visit_mut::visit_item_mod_mut(self, module);
        self.inline_depth -= 1;

        if !self.in_test_code && module.content.is_none() {
            let file = module.attrs.iter().find_map(explicit_file);
            self.source.submodules.push(Submodule { name: module.ident.to_string(), file });
        }
    }

    fn visit_item_impl_mut(&mut self, block: &mut syn::ItemImpl) {
        visit_mut::visit_item_impl_mut(self, block);

        if !self.in_test_code
            && let Some((path, _)) = &block.trait_
        {
            self.source.implemented_traits.extend(segments(path).pop());
        }
    }

    fn visit_item_fn_mut(&mut self, function: &mut syn::ItemFn) {
        visit_mut::visit_item_fn_mut(self, function);

        if !self.in_test_code {
            self.source.parameter_types.extend(function.sig.inputs.iter().filter_map(type_name));
        }
    }

    fn visit_use_tree_mut(&mut self, tree: &mut UseTree) {
        self.add_use(Segments::new(), tree);
    }

    fn visit_path_mut(&mut self, path: &mut syn::Path) {
        self.add_path(segments(path));
        visit_mut::visit_path_mut(self, path);
    }

    fn visit_macro_mut(&mut self, call: &mut syn::Macro) {
        self.add_path(segments(&call.path));
        self.add_macro_arguments(call.tokens.clone());
    }
}

fn segments(path: &syn::Path) -> Segments {
    path.segments.iter().map(|segment| segment.ident.to_string()).collect()
}

fn type_name(parameter: &syn::FnArg) -> Option<String> {
    let syn::FnArg::Typed(parameter) = parameter else { return None };
    let syn::Type::Path(named) = &*parameter.ty else { return None };
    segments(&named.path).pop()
}

fn begins_double_colon(token: &TokenTree) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == ':' && punct.spacing() == Spacing::Joint)
}

/// Fakes and fuzz targets count as test code. They carry `#[cfg(any(test, feature = "…"))]`.
fn is_for_tests(attribute: &Attribute) -> bool {
    let Meta::List(list) = &attribute.meta else { return false };
    let condition = list.tokens.to_string().replace(' ', "");
    list.path.is_ident("cfg") && (condition == "test" || condition.starts_with("any(test,"))
}

fn explicit_file(attribute: &Attribute) -> Option<String> {
    let Meta::NameValue(pair) = &attribute.meta else { return None };
    let Expr::Lit(ExprLit { lit: Lit::Str(file), .. }) = &pair.value else { return None };
    pair.path.is_ident("path").then(|| file.value())
}
