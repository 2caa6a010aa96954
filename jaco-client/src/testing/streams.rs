//! Streams of the fake cluster that stay open for new items.

use futures::{StreamExt as _, stream};
use jaco_model::pb::{LogBatch, LogPosition};
use tokio_stream::wrappers::WatchStream;
use tonic::{Response, Status};

use super::{FakeCluster, Tables, services::Rows};

impl FakeCluster {
    /// Streams the items that `fresh` returns for the last item that was sent. With `follow` and `Tables::stays`, the
    /// stream continues after every change until it is cut, which is an error.
    pub(super) fn stream_items<T: Clone + Default + Send + 'static>(
        &self,
        follow: bool,
        mut fresh: impl FnMut(&Tables, &T) -> Vec<T> + Send + 'static,
    ) -> Response<Rows<T>> {
        let fake = self.clone();
        let mut last = T::default();
        let (cut, stays) = self.read(|t| (t.cut, t.stays && follow));
        let mut new_items = move |fake: &FakeCluster| {
            let new = fake.read(|t| fresh(t, &last));
            last = new.last().cloned().unwrap_or_else(|| last.clone());
            new
        };
        if !stays {
            return Response::new(stream::iter(new_items(&fake)).map(Ok).boxed());
        }
        let wakes = WatchStream::new(self.version.subscribe());
        let items = wakes.flat_map(move |_| {
            let broken = fake.read(|t| t.cut != cut);
            let items = if broken {
                vec![Err(Status::unavailable("cut"))]
            } else {
                new_items(&fake).into_iter().map(Ok).collect()
            };
            stream::iter(items)
        });
        // The stream ends after the error.
        let mut over = false;
        let until_broken = items.take_while(move |item| {
            let goes_on = !over;
            over |= item.is_err();
            std::future::ready(goes_on)
        });
        Response::new(until_broken.boxed())
    }
}

/// Removes the lines that the client has read. Counts down the lines to skip in each position.
pub(super) fn skip_read_lines(batch: &LogBatch, read: &mut [LogPosition]) -> LogBatch {
    let mut batch = batch.clone();
    for position in read {
        batch.lines.retain(|line| {
            if line.replica != position.replica || line.generation > position.generation {
                return true;
            }
            if line.at == position.at && position.lines > 0 {
                position.lines -= 1;
                return false;
            }
            line.at >= position.at
        });
    }
    batch
}
