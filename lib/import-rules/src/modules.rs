//! Loads the files of a crate, and works out which of them import which.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use crate::source::{Segments, Source};

pub struct Modules(BTreeMap<Segments, Module>);

pub struct Module {
    /// Empty for the crate's root.
    pub name: Segments,
    pub file: PathBuf,
    pub source: Source,
}

pub struct Import<'a> {
    pub from: &'a Module,
    pub to: &'a Module,
    /// One of the paths in `from` that lead to `to`.
    path: &'a Segments,
}

impl Module {
    /// A module contains itself, and its submodules at any depth.
    pub fn contains(&self, other: &Self) -> bool {
        other.name.starts_with(&self.name)
    }
}

impl Modules {
    pub fn load(root: &Path, read: &impl Fn(&Path) -> io::Result<String>) -> io::Result<Self> {
        let mut modules = BTreeMap::new();
        let mut unread = vec![(Segments::new(), root.to_owned())];

        while let Some((name, file)) = unread.pop() {
            let source = read(&file)
                .and_then(|text| Source::parse(&text).map_err(io::Error::other))
                .map_err(|error| io::Error::other(format!("cannot read {}: {error}", file.display())))?;

            let owns_directory = name.is_empty() || file.ends_with("mod.rs");
            let directory = if owns_directory { file.with_file_name("") } else { file.with_extension("") };
            for submodule in &source.submodules {
                let flat = directory.join(&submodule.name).with_extension("rs");
                let nested = directory.join(&submodule.name).join("mod.rs");
                let file = match &submodule.file {
                    Some(explicit) => file.with_file_name(explicit),
                    None if read(&nested).is_ok() => nested,
                    None => flat,
                };
                unread.push((child_name(&name, &submodule.name), file));
            }

            modules.insert(name.clone(), Module { name, file, source });
        }
        Ok(Self(modules))
    }

    pub fn iter(&self) -> impl Iterator<Item = &Module> {
        self.0.values()
    }

    /// Returns one import for each pair of files. A file is a part of the modules around it, so using their
    /// items is not an import.
    pub fn imports(&self) -> Vec<Import<'_>> {
        let mut imports = BTreeMap::new();
        for from in self.iter() {
            for path in &from.source.paths {
                let mut providers = Vec::new();
                self.resolve(from, path, &mut providers);

                for to in providers.into_iter().filter(|to| !to.contains(from)) {
                    imports.entry((&from.name, &to.name)).or_insert(Import { from, to, path });
                }
            }
        }
        imports.into_values().collect()
    }

    /// Follows `path`, and adds to `providers` the modules that re-export or define what it names. Returns
    /// `None` unless the path names a module of this crate.
    fn resolve<'a>(
        &'a self,
        from: &'a Module,
        path: &[String],
        providers: &mut Vec<&'a Module>,
    ) -> Option<&'a Module> {
        let mut module = from;
        for segment in path {
            module = match self.step(module, segment) {
                Some(next) => next,
                None => {
                    providers.push(module);
                    self.resolve(module, module.source.aliases.get(segment)?, providers)?
                }
            };
        }

        providers.push(module);
        Some(module)
    }

    fn step(&self, from: &Module, segment: &str) -> Option<&Module> {
        match segment {
            "crate" => self.0.get(&Segments::new()),
            "self" => self.0.get(&from.name),
            "super" => self.0.get(from.name.split_last()?.1),
            child => self.0.get(&child_name(&from.name, child)),
        }
    }
}

fn child_name(parent: &[String], child: &str) -> Segments {
    [parent, &[child.to_owned()]].concat()
}

impl fmt::Display for Import<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} imports {} ({})",
            self.from.file.display(),
            self.to.file.display(),
            self.path.join("::")
        )
    }
}
