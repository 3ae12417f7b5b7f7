//! Converts the replicated state to records of a snapshot and back.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::mpsc::{self, SyncSender};
use std::thread;

use prost::bytes::Bytes;
use proto::Payload as _;
use proto::model::Task;
use proto::store::snapshot_record::Kind;
use proto::store::{Answered, LastAddress, SnapshotRecord};

use super::{Error, Reader};
use crate::raft_types::{self, SnapshotMeta};
use crate::state::codec::task_decoder::TaskDecoder;
use crate::state::codec::task_encoder::{SNAPSHOT_RECORD, TaskEncoder};
use crate::state::codec::{self, Malformed};
use crate::state::machine::{Answer, ReplicatedState};
use crate::state::object::Object;

/// The size of a chunk of records. In unit tests it is so small that every snapshot has several.
const CHUNK_BYTES: usize = if cfg!(test) { 1 << 10 } else { 512 << 10 };
const USUAL_TASK_BYTES: usize = 1 << 10;

/// The first chunk holds only the metadata.
pub(super) fn chunks(meta: &SnapshotMeta, state: &ReplicatedState) -> impl Iterator<Item = Vec<u8>> {
    let mut first = Vec::new();
    put_record(&mut first, &record(Kind::Meta(raft_types::codec::put_snapshot_meta(meta))));
    let mut records = records(state).fuse();
    let rest = std::iter::from_fn(move || {
        // The last record exceeds the size.
        let mut chunk = Vec::with_capacity(2 * CHUNK_BYTES);
        while chunk.len() < CHUNK_BYTES
            && let Some(record) = records.next()
        {
            put_record(&mut chunk, &record);
        }
        (!chunk.is_empty()).then_some(chunk)
    });
    std::iter::once(first).chain(rest)
}

fn records(state: &ReplicatedState) -> impl Iterator<Item = Bytes> {
    let horizon = std::iter::once(record(Kind::Horizon(state.answered.horizon)));
    let mut tasks = TaskEncoder::default();
    let objects = state.tables.objects().map(move |object| {
        let Some(task) = object.as_task() else { return record(Kind::Object(codec::put_object(&object))) };
        let mut record = Vec::with_capacity(USUAL_TASK_BYTES);
        tasks.append(SNAPSHOT_RECORD, task, &mut record);
        record.into()
    });
    let addresses = state.tables.cursors().last_addresses().map(|(network, subnet, address)| {
        Kind::LastAddress(LastAddress {
            network_id: network.to_string(),
            subnet: subnet.to_string(),
            address: address.to_string(),
        })
    });
    let answered = state.answered.iter().map(|(index, answer)| {
        Kind::Answered(Answered { index, id: codec::put_proposal_id(answer.id), applied: answer.applied })
    });
    let vni = std::iter::once(Kind::LastVni(state.tables.cursors().last_vni()));
    let audit_log = state.tables.audit_log().entries().map(|entry| {
        SnapshotRecord { kind: Some(Kind::Horizon(state.answered.horizon)), audit_entry: Some(entry) }
            .into_bytes()
    });
    horizon.chain(objects).chain(addresses.chain(vni).chain(answered).map(record)).chain(audit_log)
}

fn record(kind: Kind) -> Bytes {
    SnapshotRecord { kind: Some(kind), audit_entry: None }.into_bytes()
}

/// Each record is preceded by its length.
fn put_record(chunk: &mut Vec<u8>, record: &[u8]) {
    prost::encode_length_delimiter(record.len(), chunk).expect("a vector has room");
    chunk.extend_from_slice(record);
}

fn take_record(chunk: &mut Bytes) -> Result<Bytes, Malformed> {
    let length = prost::decode_length_delimiter(&mut *chunk).map_err(Malformed::bad)?;
    if length > chunk.len() {
        return Err(Malformed::bad("a record is cut off"));
    }
    Ok(chunk.split_to(length))
}

fn decode_record(record: Bytes) -> Result<SnapshotRecord, Malformed> {
    SnapshotRecord::from_bytes(record).map_err(Malformed::bad)
}

enum DecodedRecord {
    Task(Arc<Task>),
    Other(Box<SnapshotRecord>),
}

impl DecodedRecord {
    fn take(chunk: &mut Bytes, tasks: &mut TaskDecoder) -> Result<Self, Malformed> {
        let record = take_record(chunk)?;
        Ok(match tasks.decode(SNAPSHOT_RECORD, &record) {
            Some(task) => Self::Task(task),
            None => Self::Other(Box::new(decode_record(record)?)),
        })
    }
}

pub(super) fn read_meta(reader: &mut Reader) -> Result<SnapshotMeta, Error> {
    let path = reader.path().to_owned();
    let mut chunk = Bytes::from(reader.next()?.unwrap_or_default());
    let meta = take_record(&mut chunk).and_then(decode_record).and_then(|record| match record.kind {
        Some(Kind::Meta(meta)) => raft_types::codec::get_snapshot_meta(meta),
        _ => Err(Malformed::Missing("meta")),
    });
    meta.map_err(Error::content(&path))
}

/// A manager that starts or joins waits for this, so a second thread fills the tables while this one decodes the file.
pub(super) fn read(reader: &mut Reader) -> Result<(SnapshotMeta, ReplicatedState), Error> {
    let meta = read_meta(reader)?;
    let (sender, chunks) = mpsc::sync_channel(1);
    let (decoded, restored) = thread::scope(|scope| {
        let restoring = scope.spawn(|| restore(chunks.into_iter().flatten()));
        (decode_chunks(reader, sender), restoring.join().unwrap_or_else(|panic| resume_unwind(panic)))
    });
    // If both have failed, this error is the earlier one in the file.
    let mut state = restored.map_err(Error::content(reader.path()))?;
    decoded?;
    state.tables.set_index(meta.last_log_id.map_or(0, |last| last.index));
    state.tables.set_mark(state.answered.mark());
    Ok((meta, state))
}

/// Sends the records of each chunk, until the file ends or the receiver stops.
fn decode_chunks(reader: &mut Reader, sender: SyncSender<Vec<DecodedRecord>>) -> Result<(), Error> {
    let mut tasks = TaskDecoder::default();
    while let Some(chunk) = reader.next()? {
        let mut rest = Bytes::from(chunk);
        let records =
            std::iter::from_fn(|| (!rest.is_empty()).then(|| DecodedRecord::take(&mut rest, &mut tasks)));
        let records = records.collect::<Result<_, _>>().map_err(Error::content(reader.path()))?;
        if sender.send(records).is_err() {
            break;
        }
    }
    Ok(())
}

fn restore(records: impl Iterator<Item = DecodedRecord>) -> Result<ReplicatedState, Malformed> {
    let mut state = ReplicatedState::default();
    for record in records {
        match record {
            DecodedRecord::Task(task) => restore_object(&mut state, Object::Task(task)),
            DecodedRecord::Other(record) => restore_record(&mut state, *record)?,
        }
    }
    Ok(state)
}

fn restore_object(state: &mut ReplicatedState, object: Object) {
    let object = state.tables.with_shared_spec(object, None);
    // The object is its own earlier form, so that restoring it does not count as a new allocation.
    state.tables.insert(object.clone(), Some(&object));
}

fn restore_record(state: &mut ReplicatedState, record: SnapshotRecord) -> Result<(), Malformed> {
    if let Some(entry) = record.audit_entry {
        state.tables.append_audit_entry(entry);
    }
    match record.kind.ok_or(Malformed::Missing("record"))? {
        Kind::Meta(_) => return Err(Malformed::bad("a second meta record")),
        Kind::Horizon(horizon) => state.answered.horizon = horizon,
        Kind::Object(object) => restore_object(state, codec::get_object(object)?),
        Kind::LastAddress(last) => {
            let subnet = last.subnet.parse().map_err(Malformed::bad)?;
            let address = last.address.parse().map_err(Malformed::bad)?;
            state.tables.cursors_mut().set_address(&last.network_id.into(), subnet, address);
        }
        Kind::LastVni(vni) => state.tables.cursors_mut().set_vni(vni),
        Kind::Answered(answered) => {
            let id = codec::get_proposal_id(&answered.id)?;
            state.answered.remember(answered.index, Answer { id, applied: answered.applied });
        }
    }
    Ok(())
}
