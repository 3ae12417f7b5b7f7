//! Converts objects and proposals to messages and back. The wire form of each object is defined in `proto`.

mod field;
pub(crate) mod task_decoder;
pub(crate) mod task_encoder;
pub(crate) mod violation;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use prost::bytes::Bytes;
use proto::Payload as _;
use proto::store as wire;

use self::field::Field;
use self::task_decoder::TaskDecoder;
use self::task_encoder::{CREATE, TaskEncoder, UPDATE, WRITES};
use super::change_set::{Proposal, ProposalId, Write};
use super::object::{Object, ObjectId, for_all_kinds};
use crate::ids::Term;

/// Enough for a task with a short spec.
const USUAL_WRITE_BYTES: usize = 512;

/// The error for a message that no manager of this version writes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Malformed {
    #[error("malformed message: {0} is missing")]
    Missing(&'static str),
    #[error("malformed message: {0}")]
    Bad(String),
}

impl Malformed {
    pub(crate) fn bad(error: impl fmt::Display) -> Self {
        Self::Bad(error.to_string())
    }
}

macro_rules! generate_conversions {
    ($($kind:ident, $id:ident, $table:ident;)+) => {
        pub(crate) fn put_object(object: &Object) -> wire::Object {
            use wire::object::Kind;
            let kind = match object {
                $(Object::$kind(object) => Kind::$kind((&**object).into()),)+
            };
            wire::Object { kind: Some(kind) }
        }

        pub(crate) fn get_object(object: wire::Object) -> Result<Object, Malformed> {
            use wire::object::Kind;
            Ok(match object.kind.ok_or(Malformed::Missing("object"))? {
                $(Kind::$kind(object) => {
                    Object::$kind(Arc::new(object.try_into().map_err(Malformed::bad)?))
                })+
            })
        }

        pub(crate) fn put_id(id: &ObjectId) -> wire::ObjectId {
            use wire::object_id::Kind;
            let kind = match id {
                $(ObjectId::$kind(id) => Kind::$kind(id.to_string()),)+
            };
            wire::ObjectId { kind: Some(kind) }
        }

        pub(crate) fn get_id(id: Option<wire::ObjectId>) -> Result<ObjectId, Malformed> {
            use wire::object_id::Kind;
            Ok(match id.and_then(|id| id.kind).ok_or(Malformed::Missing("object id"))? {
                $(Kind::$kind(id) => ObjectId::$kind(id.into()),)+
            })
        }
    };
}
for_all_kinds!(generate_conversions);

pub(crate) fn put_proposal_id(id: ProposalId) -> Vec<u8> {
    id.to_be_bytes().to_vec()
}

pub(crate) fn get_proposal_id(id: &[u8]) -> Result<ProposalId, Malformed> {
    let id = id.try_into().map_err(|_| Malformed::Missing("proposal id of sixteen bytes"))?;
    Ok(ProposalId::from_be_bytes(id))
}

fn put_versioned((id, version): &(ObjectId, u64)) -> wire::Versioned {
    wire::Versioned { id: Some(put_id(id)), version: *version }
}

fn put_write(write: &Write) -> wire::Write {
    use wire::write::Kind;
    let kind = match write {
        Write::Create(object) => Kind::Create(put_object(object)),
        Write::Update(object) => Kind::Update(put_object(object)),
        Write::Remove { id, version } => Kind::Remove(put_versioned(&(id.clone(), *version))),
    };
    wire::Write { kind: Some(kind) }
}

pub(crate) fn get_write(write: wire::Write) -> Result<Write, Malformed> {
    use wire::write::Kind;
    Ok(match write.kind.ok_or(Malformed::Missing("write"))? {
        Kind::Create(object) => Write::Create(get_object(object)?),
        Kind::Update(object) => Write::Update(get_object(object)?),
        Kind::Remove(removed) => Write::Remove { id: get_id(removed.id)?, version: removed.version },
    })
}

pub(crate) fn encode_proposal(proposal: &Proposal) -> Bytes {
    let message = wire::Proposal {
        id: put_proposal_id(proposal.id),
        base: proposal.base,
        at: Some(proposal.at.into()),
        term: proposal.term.map(|term| term.0),
        writes: Vec::new(),
        expected: proposal.expected.iter().map(put_versioned).collect(),
        audit_entries: proposal.audit_entries.clone(),
    };
    let mut bytes = Vec::from(message.into_bytes());
    bytes.reserve(proposal.writes.len() * USUAL_WRITE_BYTES);
    let mut tasks = TaskEncoder::default();
    for write in &proposal.writes {
        match write {
            Write::Create(Object::Task(task)) => tasks.append(CREATE, task, &mut bytes),
            Write::Update(Object::Task(task)) => tasks.append(UPDATE, task, &mut bytes),
            _ => {
                let one = wire::Proposal { writes: vec![put_write(write)], ..Default::default() };
                bytes.extend_from_slice(&one.into_bytes());
            }
        }
    }
    // The log keeps recent entries in memory.
    bytes.into_boxed_slice().into()
}

pub(crate) fn decode_proposal(bytes: &Bytes) -> Result<Proposal, Malformed> {
    let (mut writes, mut other_fields) = (Vec::new(), Vec::new());
    let mut tasks = TaskDecoder::default();
    let mut unread = &bytes[..];
    while !unread.is_empty() {
        let field = Field::take(&mut unread).map_err(Malformed::bad)?;
        match field.number {
            WRITES => writes.push(decode_write(bytes.slice_ref(field.encoded), &mut tasks)?),
            _ => other_fields.extend_from_slice(field.encoded),
        }
    }
    let message = wire::Proposal::from_bytes(other_fields.into()).map_err(Malformed::bad)?;
    let at = message.at.ok_or(Malformed::Missing("proposal.at"))?;
    let expected = message.expected.into_iter().map(|e| Ok((get_id(e.id)?, e.version)));
    let mut ids = BTreeSet::new();
    if !writes.iter().all(|write| ids.insert(write.id())) {
        return Err(Malformed::bad("an object is written twice"));
    }
    Ok(Proposal {
        id: get_proposal_id(&message.id)?,
        base: message.base,
        at: at.try_into().map_err(Malformed::bad)?,
        term: message.term.map(Term),
        writes,
        expected: expected.collect::<Result<_, Malformed>>()?,
        audit_entries: message.audit_entries,
    })
}

/// Decodes a proposal message that consists of one write.
fn decode_write(message: Bytes, tasks: &mut TaskDecoder) -> Result<Write, Malformed> {
    if let Some(task) = tasks.decode(UPDATE, &message) {
        return Ok(Write::Update(Object::Task(task)));
    }
    if let Some(task) = tasks.decode(CREATE, &message) {
        return Ok(Write::Create(Object::Task(task)));
    }
    let mut message = wire::Proposal::from_bytes(message).map_err(Malformed::bad)?;
    get_write(message.writes.pop().ok_or(Malformed::Missing("write"))?)
}
