//! The parts of a template.

use serde_json::Value;

#[derive(Debug)]
pub enum Node {
    Text(String),
    /// Prints the value, unless it is given to a variable.
    Value(Pipeline),
    If(Block),
    With(Block),
    Range(Block),
    Break,
    Continue,
}

#[derive(Debug)]
pub struct Block {
    pub pipeline: Pipeline,
    pub body: Vec<Node>,
    /// The nodes after `{{else}}`.
    pub otherwise: Vec<Node>,
}

#[derive(Debug)]
pub struct Pipeline {
    /// The place in the text at which its action begins.
    pub offset: usize,
    /// The names of the variables that get the value, without `$`.
    pub variables: Vec<String>,
    /// True if the variables are new.
    pub declares: bool,
    /// Each command is a value, or a function with its arguments. It gets the value of the command before as its last
    /// argument.
    pub commands: Vec<Vec<Operand>>,
}

#[derive(Debug)]
pub enum Operand {
    /// The current object.
    Dot,
    /// The name is without `$`; that of `$` itself, the whole object, is empty.
    Variable(String),
    Literal(Value),
    Function(String),
    Pipeline(Pipeline),
    /// A field of the operand, a field of that one, and so on.
    Field(Box<Self>, Vec<String>),
}
