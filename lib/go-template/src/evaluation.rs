//! Applies a template to an object.

use std::borrow::Cow;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Map, Value as Json};

use super::error::{Located, plain, quoting};
use super::functions::{self, is_true};
use super::node::{Block, Node, Operand, Pipeline};
use super::{Function, text};

/// Enough for a list of some 100,000 objects.
const MAX_STEPS: usize = 1_000_000;
/// Fields of an object that the error for an unknown one lists.
const MAX_LISTED_FIELDS: usize = 30;

const UNDECLARED: &str = "the variable is not declared";

/// Fields whose keys are chosen by users.
const MAPS: [&str; 5] = ["Labels", "Options", "DriverOpts", "Sysctls", "Attributes"];

/// Most values are parts of the object.
type Value<'a> = Cow<'a, Json>;

#[derive(Clone, Copy)]
pub struct Limits {
    pub output_bytes: usize,
    /// The sizes of all values that are computed or passed on, together. It limits memory and time.
    pub work_bytes: Option<usize>,
}

#[derive(Clone, Copy)]
pub struct Settings<'a> {
    pub optional_fields: &'a [&'a str],
    pub functions: &'a [Function<'a>],
    pub limits: Limits,
}

struct Evaluation<'a> {
    /// The variables in the order of their declaration, without those of blocks that have ended. The first one is `$`.
    variables: Vec<(&'a str, Value<'a>)>,
    output: String,
    steps: usize,
    work_bytes: usize,
    /// The offset of the action that was begun last.
    action: usize,
    settings: Settings<'a>,
}

/// The flow of control after a node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flow {
    Next,
    Break,
    Continue,
}

pub fn render(nodes: &[Node], object: &Json, settings: Settings<'_>) -> Result<String, Located> {
    let object = Cow::Borrowed(object);
    let variables = vec![("", object.clone())];
    let mut evaluation =
        Evaluation { variables, output: String::new(), steps: 0, work_bytes: 0, action: 0, settings };
    evaluation.run(nodes, &object).map_err(|error| Located { offset: evaluation.action, error })?;
    Ok(evaluation.output)
}

impl<'a> Evaluation<'a> {
    fn run(&mut self, nodes: &'a [Node], dot: &Value<'a>) -> Result<Flow> {
        for node in nodes {
            let flow = self.step(node, dot)?;
            if flow != Flow::Next {
                return Ok(flow);
            }
        }
        Ok(Flow::Next)
    }

    fn step(&mut self, node: &'a Node, dot: &Value<'a>) -> Result<Flow> {
        self.count_step()?;
        let scope = self.variables.len();
        let flow = match node {
            Node::Text(text) => self.print(text)?,
            // A variable that is declared here stays until the end of the block.
            Node::Value(pipeline) => {
                let value = self.pipeline(pipeline, dot)?;
                return if pipeline.variables.is_empty() {
                    self.print(&text(&value))
                } else {
                    Ok(Flow::Next)
                };
            }
            Node::If(block) => {
                let condition = self.pipeline(&block.pipeline, dot)?;
                self.run(if is_true(&condition) { &block.body } else { &block.otherwise }, dot)?
            }
            Node::With(block) => {
                let value = self.pipeline(&block.pipeline, dot)?;
                if is_true(&value) {
                    self.run(&block.body, &value)?
                } else {
                    self.run(&block.otherwise, dot)?
                }
            }
            Node::Range(block) => self.range(block, dot)?,
            Node::Break => Flow::Break,
            Node::Continue => Flow::Continue,
        };
        self.variables.truncate(scope);
        Ok(flow)
    }

    fn range(&mut self, block: &'a Block, dot: &Value<'a>) -> Result<Flow> {
        let items = items(self.value(&block.pipeline, dot)?)?;
        if items.is_empty() {
            return self.run(&block.otherwise, dot);
        }
        let declares = block.pipeline.declares;
        let scope = self.variables.len();
        for (key, item) in items {
            self.count_step()?;
            match block.pipeline.variables.as_slice() {
                [] => {}
                [value] => self.set(value, item.clone(), declares)?,
                [index, value, ..] => {
                    self.set(index, key, declares)?;
                    self.set(value, item.clone(), declares)?;
                }
            }
            let flow = self.run(&block.body, &item)?;
            self.variables.truncate(scope);
            if flow == Flow::Break {
                break;
            }
        }
        Ok(Flow::Next)
    }

    /// Returns the value of the pipeline, and gives it to the variable if there is one.
    fn pipeline(&mut self, pipeline: &'a Pipeline, dot: &Value<'a>) -> Result<Value<'a>> {
        let value = self.value(pipeline, dot)?;
        if let Some(name) = pipeline.variables.first() {
            self.set(name, value.clone(), pipeline.declares)?;
        }
        Ok(value)
    }

    fn value(&mut self, pipeline: &'a Pipeline, dot: &Value<'a>) -> Result<Value<'a>> {
        self.action = pipeline.offset;
        let mut value = None;
        for command in &pipeline.commands {
            value = Some(self.command(command, dot, value)?);
        }
        Ok(value.unwrap_or_default())
    }

    /// `piped` is the value of the command before, which becomes the last argument.
    fn command(
        &mut self,
        command: &'a [Operand],
        dot: &Value<'a>,
        piped: Option<Value<'a>>,
    ) -> Result<Value<'a>> {
        let (first, arguments) = command.split_first().context("a value is missing")?;
        let Operand::Function(name) = first else {
            ensure!(arguments.is_empty() && piped.is_none(), "only functions take arguments");
            return self.operand(first, dot);
        };
        if name == "and" || name == "or" {
            return self.first_decisive(name == "or", arguments, dot, piped);
        }
        let mut values = Vec::with_capacity(arguments.len() + 1);
        for argument in arguments {
            values.push(self.operand(argument, dot)?);
        }
        values.extend(piped);
        let values: Vec<&Json> = values.iter().map(|value| &**value).collect();
        let result = Cow::Owned(self.call(name, &values)?);
        self.count_work(&result)?;
        Ok(result)
    }

    fn call(&self, name: &str, arguments: &[&Json]) -> Result<Json> {
        match self.settings.functions.iter().find(|function| function.name == name) {
            Some(function) => match (function.call)(&functions::texts(arguments)) {
                Ok(text) => Ok(text.into()),
                Err(reason) => Err(plain(format!("{name}: {reason}"))),
            },
            None => functions::call(name, arguments)
                .map_err(|error| quoting(format!("{name} cannot use these arguments"), format!("{error:#}"))),
        }
    }

    /// The first argument that is `decisive`, or the last one. The arguments behind it are not evaluated.
    fn first_decisive(
        &mut self,
        decisive: bool,
        arguments: &'a [Operand],
        dot: &Value<'a>,
        piped: Option<Value<'a>>,
    ) -> Result<Value<'a>> {
        let mut last = None;
        for argument in arguments {
            let value = self.operand(argument, dot)?;
            if is_true(&value) == decisive {
                return Ok(value);
            }
            last = Some(value);
        }
        piped.or(last).context("and, or: an argument is missing")
    }

    fn operand(&mut self, operand: &'a Operand, dot: &Value<'a>) -> Result<Value<'a>> {
        let value = match operand {
            Operand::Dot => Ok(dot.clone()),
            Operand::Variable(name) => {
                let variable = self.variables.iter().rev().find(|(known, _)| *known == name.as_str());
                variable
                    .map(|(_, value)| value.clone())
                    .ok_or_else(|| quoting(UNDECLARED, format!("${name} is not declared")))
            }
            Operand::Literal(value) => Ok(Cow::Borrowed(value)),
            Operand::Function(_) => self.command(std::slice::from_ref(operand), dot, None),
            Operand::Pipeline(pipeline) => self.value(pipeline, dot),
            Operand::Field(object, names) => {
                let (mut value, mut parent) = (self.operand(object, dot)?, "");
                for name in names {
                    value = field(value, parent, name, self.settings.optional_fields)?;
                    parent = name;
                }
                Ok(value)
            }
        }?;
        self.count_work(&value)?;
        Ok(value)
    }

    fn set(&mut self, name: &'a str, value: Value<'a>, declares: bool) -> Result<()> {
        if declares {
            self.variables.push((name, value));
            return Ok(());
        }
        let variable = self.variables.iter_mut().rev().find(|(known, _)| *known == name);
        let (_, present) = variable.ok_or_else(|| {
            quoting(UNDECLARED, format!("${name} is not declared: use := for the first value"))
        })?;
        *present = value;
        Ok(())
    }

    fn print(&mut self, text: &str) -> Result<Flow> {
        self.output.push_str(text);
        let limit = self.settings.limits.output_bytes;
        ensure!(self.output.len() <= limit, plain(format!("the output has more than {limit} bytes")));
        Ok(Flow::Next)
    }

    fn count_step(&mut self) -> Result<()> {
        self.steps += 1;
        ensure!(self.steps <= MAX_STEPS, plain(format!("the template takes more than {MAX_STEPS} steps")));
        Ok(())
    }

    fn count_work(&mut self, value: &Value<'_>) -> Result<()> {
        let Some(limit) = self.settings.limits.work_bytes else { return Ok(()) };
        // The search for a variable passes all later ones.
        self.work_bytes += size_bytes(value, matches!(value, Cow::Owned(_))) + self.variables.len();
        ensure!(self.work_bytes <= limit, plain(format!("the template works on more than {limit} bytes")));
        Ok(())
    }
}

/// The fields of an object count only in a copy, since no template can make or enlarge an object.
fn size_bytes(value: &Json, is_copy: bool) -> usize {
    size_of::<Json>()
        + match value {
            Json::String(text) => text.len(),
            Json::Array(items) => items.iter().map(|item| size_bytes(item, is_copy)).sum(),
            Json::Object(fields) if is_copy => {
                fields.iter().map(|(name, field)| name.len() + size_bytes(field, is_copy)).sum()
            }
            _ => 0,
        }
}

/// The elements of a list with their positions, or the fields of an object with their names.
fn items(value: Value<'_>) -> Result<Vec<(Value<'_>, Value<'_>)>> {
    Ok(match value {
        Cow::Borrowed(Json::Array(items)) => {
            items.iter().enumerate().map(|(i, item)| (key(i), Cow::Borrowed(item))).collect()
        }
        Cow::Owned(Json::Array(items)) => {
            items.into_iter().enumerate().map(|(i, item)| (key(i), Cow::Owned(item))).collect()
        }
        Cow::Borrowed(Json::Object(fields)) => {
            fields.iter().map(|(name, item)| (key(name.as_str()), Cow::Borrowed(item))).collect()
        }
        Cow::Owned(Json::Object(fields)) => {
            fields.into_iter().map(|(name, item)| (key(name), Cow::Owned(item))).collect()
        }
        value if value.is_null() => Vec::new(),
        value => {
            let summary = "range needs a list or an object";
            return Err(quoting(summary, format!("{summary}, not {value}")));
        }
    })
}

fn key(key: impl Into<Json>) -> Value<'static> {
    Cow::Owned(key.into())
}

/// `parent` is the field that has `object` as its value, if the template names it in the same operand.
fn field<'a>(object: Value<'a>, parent: &str, name: &str, optional: &[&str]) -> Result<Value<'a>> {
    match object {
        Cow::Borrowed(object) => {
            Ok(find_field(object, parent, name, optional)?.map(Cow::Borrowed).unwrap_or_default())
        }
        Cow::Owned(object) => {
            Ok(Cow::Owned(find_field(&object, parent, name, optional)?.cloned().unwrap_or_default()))
        }
    }
}

/// Returns whether users choose the keys of the object, so that a missing one is no mistake in the template. Docker's
/// own fields begin with a capital.
fn is_map(fields: &Map<String, Json>, parent: &str) -> bool {
    MAPS.iter().any(|map| map.eq_ignore_ascii_case(parent))
        || !fields.keys().any(|key| key.starts_with(char::is_uppercase))
}

/// Finds a field by its name, also in other upper and lower case, since Docker has both `ID` and `Id`. Returns none if
/// it is left out because it is empty.
fn find_field<'a>(object: &'a Json, parent: &str, name: &str, optional: &[&str]) -> Result<Option<&'a Json>> {
    let Some(fields) = object.as_object() else {
        ensure!(
            object.is_null(),
            quoting("only objects have fields", format!("{object} has no field {name:?}"))
        );
        return Ok(None);
    };
    if is_map(fields, parent) {
        return Ok(fields.get(name));
    }
    let similar = || fields.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value);
    let found = fields.get(name).or_else(similar);
    if found.is_none() && !optional.contains(&name) {
        let known: Vec<&str> = fields.keys().take(MAX_LISTED_FIELDS).map(String::as_str).collect();
        let known = known.join(", ");
        let summary = format!("there is no such field; there are {known}");
        return Err(quoting(summary, format!("there is no field {name:?}; there are {known}")));
    }
    Ok(found)
}
