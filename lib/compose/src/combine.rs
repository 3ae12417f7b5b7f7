//! Combines documents into one tree, with what they `include` and what their services `extend`.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use crate::diagnostic::{Place, Result, suggestion};
use crate::merge::{SECTION, merge};
use crate::node::{NODE_BYTES, Node, Value};
use crate::normalize::Normalizer;
use crate::paths::{self, Scope};
use crate::reader::{MAX_DEPTH, Reader};
use crate::schema::{self, PROJECT, SERVICE, Type};
use crate::{complete, discover, interpolate, yaml};

pub(crate) fn combine(reader: &mut Reader<'_>, documents: Vec<Node>, scope: &Scope) -> Result<Node> {
    let place =
        documents.first().map_or_else(|| Place::file(scope.directory.display()), |first| first.place.clone());
    Combiner { reader, scope, including: &[], bases: HashMap::new() }.project(documents, &place)
}

/// Reads one project: the main one, or an included one.
struct Combiner<'a, 'r> {
    reader: &'a mut Reader<'r>,
    scope: &'a Scope,
    /// The chain of included files that has led here.
    including: &'a [String],
    /// The documents of the files that `extends` has named.
    bases: HashMap<PathBuf, Vec<Node>>,
}

/// A service in a chain of `extends`. Without a file, it is in the current document.
type Link = (Option<PathBuf>, String);

impl Combiner<'_, '_> {
    fn project(&mut self, documents: Vec<Node>, place: &Place) -> Result<Node> {
        let mut project = Node::new(Value::Map(Default::default()), place);
        for document in documents {
            let mut document = self.normalize(document, PROJECT, &self.scope.directory)?;
            if let Some(version) = document.remove("version") {
                self.reader.warn(&version.place, "this key is obsolete and has no effect");
            }
            let includes = document.items("include").to_vec();
            document.remove("include");
            for include in &includes {
                self.include(include, &mut document)?;
            }
            self.extend_services(&mut document)?;
            // Each merge visits the whole project.
            self.reader.charge(project.size_bytes() / 16, &document.place)?;
            merge(&mut project, document, PROJECT);
            project.clear_tags();
        }
        complete::add_defaults(self.reader, &mut project, self.scope)?;
        Ok(project)
    }

    fn normalize(&mut self, mut node: Node, kind: Type, directory: &Path) -> Result<Node> {
        let variables = &self.scope.variables;
        interpolate::tree(self.reader, &mut node, variables)?;
        Normalizer { reader: self.reader, directory, variables }.node(node, kind)
    }

    /// Adds the objects of another project to `document`, whose own keys take precedence.
    fn include(&mut self, include: &Node, document: &mut Node) -> Result<()> {
        let files = include.items("path");
        let first =
            local_file(files.first().ok_or_else(|| include.place.says("the key \"path\" is missing"))?)?;
        let chain = [self.including, &[self.reader.name(first)]].concat();
        check_chain(&chain, "include", &include.place)?;
        let mut documents = Vec::new();
        for file in files {
            documents.extend(self.read(file)?);
        }
        let scope = &self.scope_of(include, first)?;
        let mut included = Combiner { reader: self.reader, scope, including: &chain, bases: HashMap::new() }
            .project(documents, &include.place)?;

        if let Some(section) = included.get(SECTION) {
            return Err(section
                .place
                .says("an included file has no settings for the whole stack: move them"));
        }

        for (section, kind) in schema::sections() {
            let Some(mut objects) = included.remove(section) else { continue };
            let own = document.or_insert(section, ()).map_mut();
            for (name, mut object) in std::mem::take(objects.map_mut()) {
                if let Some(changes) = own.remove(&name) {
                    merge(&mut object, changes, kind);
                }
                own.insert(name, object);
            }
        }
        Ok(())
    }

    fn scope_of(&mut self, include: &Node, file: &Path) -> Result<Scope> {
        let directory =
            include.text_of("project_directory").map_or_else(|| paths::directory_of(file), PathBuf::from);
        let size = self.scope.variables.iter().map(|(name, value)| NODE_BYTES + name.len() + value.len());
        self.reader.charge(size.sum(), &include.place)?;
        let mut variables = self.scope.variables.clone();
        match include.items("env_file") {
            [] => discover::read_dot_env(self.reader, &directory, &mut variables)?,
            named => {
                let files = named.iter().map(|file| self.reader.read(local_file(file)?, Some(&file.place)));
                let files = files.collect::<Result<Vec<_>>>()?;
                discover::add_variables(self.reader, &files, &mut variables)?;
            }
        }
        Ok(Scope { directory, variables })
    }

    fn read(&mut self, path: &Node) -> Result<Vec<Node>> {
        let file = self.reader.read(local_file(path)?, Some(&path.place))?;
        yaml::documents(self.reader, &file)
    }

    fn extend_services(&mut self, document: &mut Node) -> Result<()> {
        let mut extended = Vec::new();
        for (name, service) in
            document.entries("services").filter(|(_, service)| service.get("extends").is_some())
        {
            extended.push((name.clone(), self.extend(service.clone(), document, &[(None, name.clone())])?));
        }
        if let Some(services) = document.get_mut("services").filter(|_| !extended.is_empty()) {
            services.map_mut().extend(extended);
        }
        Ok(())
    }

    /// Merges `service`, which is the last link of `chain`, into its base.
    fn extend(&mut self, mut service: Node, document: &Node, chain: &[Link]) -> Result<Node> {
        let Some(extends) = service.remove("extends").filter(|extends| !extends.is_null()) else {
            return Ok(service);
        };
        let name =
            extends.text_of("service").ok_or_else(|| extends.place.says("the key \"service\" is missing"))?;
        let file = match extends.get("file") {
            Some(file) => Some(self.read_bases(file)?),
            None => chain.last().and_then(|(file, _)| file.clone()),
        };
        let chain = [chain, &[(file.clone(), name.into())]].concat();
        let names = chain.iter().map(|(file, name)| match file {
            Some(file) => format!("{name} in {}", self.reader.name(file)),
            None => name.clone(),
        });
        check_chain(&Vec::from_iter(names), "extends", &extends.place)?;

        let base = self.base(name, file.as_deref(), document, &extends.place)?;
        let mut base = self.extend(base, document, &chain)?;
        base.clear_tags();
        base.place = service.place.clone();
        merge(&mut base, service, SERVICE);
        Ok(base)
    }

    fn read_bases(&mut self, file: &Node) -> Result<PathBuf> {
        let path = local_file(file)?;
        if !self.bases.contains_key(path) {
            let documents = self.read(file)?;
            self.bases.insert(path.into(), documents);
        }
        Ok(path.into())
    }

    /// Returns a copy of a service. Of another file, only this service is checked.
    fn base(&mut self, name: &str, file: Option<&Path>, document: &Node, place: &Place) -> Result<Node> {
        let documents =
            file.and_then(|file| self.bases.get(file)).map_or(std::slice::from_ref(document), Vec::as_slice);
        let Some(base) = documents.iter().rev().find_map(|document| document.at(&["services", name])) else {
            let known = documents.iter().flat_map(|document| document.entries("services"));
            let hint = suggestion(name, known.map(|(name, _)| name.as_str()));
            let file = file.map_or("this file".into(), |file| self.reader.name(file));
            return Err(place.says(format!("{file} has no service {name:?}{hint}")));
        };
        self.reader.charge(base.size_bytes() + documents.len(), place)?;
        match file {
            Some(file) if !base.is_null() => {
                self.normalize(base.clone(), SERVICE, &paths::directory_of(file))
            }
            _ => Ok(base.clone()),
        }
    }
}

fn local_file(path: &Node) -> Result<&Path> {
    match path.text().unwrap_or_default() {
        url if !url.starts_with('/') && paths::is_remote(url) => {
            Err(path.place.says("only local files can be read: download the file, and name its path"))
        }
        path => Ok(Path::new(path)),
    }
}

fn check_chain(chain: &[String], key: &str, place: &Place) -> Result<()> {
    match chain.split_last() {
        Some((last, earlier)) if earlier.contains(last) => {
            Err(place.says(format!("{key} goes in a circle: {}", chain.join(" → "))))
        }
        _ if chain.len() > MAX_DEPTH => {
            Err(place.says(format!("{key} is nested more than {MAX_DEPTH} levels deep")))
        }
        _ => Ok(()),
    }
}
