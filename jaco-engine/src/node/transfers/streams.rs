//! Turns the output of work on files into the streams that calls return.

use std::{
    future::ready,
    io::{BufWriter, Write},
};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use jaco_control::rpc::VolumeChunks;
use jaco_model::error::ApiError;
use jaco_volumes::CopyError;
use tokio_util::io::ReaderStream;

use super::{
    error::TransferError,
    files::{BlockingStream, FileWorker},
};

const CHUNK_BYTES: usize = 64 << 10;

/// Returns `output` together with the error of the work that produces it. The stream ends only
/// when both have ended, and polling it drives the work.
pub(super) fn join_output(
    output: VolumeChunks,
    work: impl Future<Output = Result<(), TransferError>> + Send + 'static,
) -> VolumeChunks {
    let failure = stream::once(work).filter_map(|result| {
        ready(match result {
            Ok(()) => None,
            Err(error) => Some(Err(error.into())),
        })
    });
    stream::select(output, failure).boxed()
}

/// Returns what a job writes.
pub(super) fn stream_output<T: Send + 'static>(
    worker: FileWorker<T>,
    job: impl FnOnce(&mut T, &mut dyn Write) -> Result<(), CopyError> + Send + 'static,
) -> VolumeChunks {
    let (writer, reader) = tokio::io::duplex(4 * CHUNK_BYTES);

    let mut writer = BufWriter::with_capacity(CHUNK_BYTES, BlockingStream::new(writer));
    let work = async move { worker.run(move |value| job(value, &mut writer)).await };

    let output = ReaderStream::with_capacity(reader, CHUNK_BYTES)
        .map_err(|error| ApiError::from(TransferError::fail(error)));
    join_output(output.boxed(), work)
}

pub(super) fn split_into_chunks(content: Vec<u8>) -> VolumeChunks {
    let content = Bytes::from(content);
    let chunks: Vec<_> =
        content.chunks(2 * CHUNK_BYTES).map(|chunk| Ok(content.slice_ref(chunk))).collect();
    stream::iter(chunks).boxed()
}
