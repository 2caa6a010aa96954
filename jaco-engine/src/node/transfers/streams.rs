//! Builds the responses to requests about volumes.

use std::{
    future::ready,
    io::{BufWriter, Write},
};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use jaco_api::error::ApiError;
use jaco_volumes::CopyError;
use tokio_util::io::ReaderStream;

use super::{
    files::{BlockingStream, FileWorker},
    refuse,
};
use crate::rpc::VolumeChunks;

const CHUNK_BYTES: usize = 64 << 10;

/// Returns `output` together with the error of the work that produces it.
pub(super) fn join_output(
    output: VolumeChunks,
    work: impl Future<Output = Result<(), ApiError>> + Send + 'static,
) -> VolumeChunks {
    stream::select(output, stream::once(work).filter_map(|result| ready(result.err().map(Err))))
        .boxed()
}

/// Returns what a job writes.
pub(super) fn stream_output<T: Send + 'static>(
    worker: FileWorker<T>,
    job: impl FnOnce(&mut T, &mut dyn Write) -> Result<(), CopyError> + Send + 'static,
) -> VolumeChunks {
    let (writer, reader) = tokio::io::duplex(4 * CHUNK_BYTES);
    let mut writer = BufWriter::with_capacity(CHUNK_BYTES, BlockingStream::new(writer));
    let work = async move { worker.run(move |value| job(value, &mut writer)).await };
    join_output(ReaderStream::with_capacity(reader, CHUNK_BYTES).map_err(refuse).boxed(), work)
}

pub(super) fn send_bytes(bytes: Vec<u8>) -> VolumeChunks {
    let bytes = Bytes::from(bytes);
    let chunks: Vec<_> =
        bytes.chunks(2 * CHUNK_BYTES).map(|chunk| bytes.slice_ref(chunk)).collect();
    stream::iter(chunks).map(Ok).boxed()
}
