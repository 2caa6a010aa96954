//! Queries in progress: an equal query waits for the same answer.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use jaco_model::sync::LockExt as _;
use tokio::sync::OnceCell;

use super::{ExchangeFailure, ForwardedAnswer, QueryKey};

type QueryResult = Result<Arc<ForwardedAnswer>, Arc<ExchangeFailure>>;
type QueryTable = HashMap<Arc<QueryKey>, Arc<OnceCell<QueryResult>>>;

#[derive(Debug, Default)]
pub(super) struct InFlightQueries {
    open: Mutex<QueryTable>,
}

/// A client that waits for a query. The last one removes it from the table.
struct Waiter<'f> {
    in_flight: &'f InFlightQueries,
    key: Arc<QueryKey>,
    cell: Arc<OnceCell<QueryResult>>,
}

impl InFlightQueries {
    /// Returns the answer to `key`, from the query in progress or from `ask`. If the caller that runs `ask` is
    /// cancelled, the next one that waits runs its own.
    pub(super) async fn join<F, A>(&self, key: &Arc<QueryKey>, ask: F) -> QueryResult
    where
        F: FnOnce() -> A,
        A: Future<Output = QueryResult>,
    {
        let cell = Arc::clone(self.table().entry(Arc::clone(key)).or_default());
        let waiter = Waiter { in_flight: self, key: Arc::clone(key), cell };
        let result = waiter.cell.get_or_init(ask).await.clone();
        waiter.in_flight.close(&waiter);
        result
    }

    fn table(&self) -> std::sync::MutexGuard<'_, QueryTable> {
        self.open.lock_anyway()
    }

    fn close(&self, waiter: &Waiter<'_>) {
        let mut open = self.table();
        if open.get(&waiter.key).is_some_and(|cell| Arc::ptr_eq(cell, &waiter.cell)) {
            open.remove(&waiter.key);
        }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut open = self.in_flight.table();
        // Only the table and this client hold the cell: no other client waits.
        if Arc::strong_count(&self.cell) == 2
            && open.get(&self.key).is_some_and(|cell| Arc::ptr_eq(cell, &self.cell))
        {
            open.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use tokio::sync::Semaphore;

    use super::*;

    fn key() -> Arc<QueryKey> {
        Arc::new(QueryKey {
            question: [0; 5].into(),
            recursion_desired: true,
            checking_disabled: false,
            authentic_data: false,
            edns: false,
            dnssec_ok: false,
        })
    }

    #[tokio::test]
    async fn one_asks_for_all_and_another_when_it_is_cancelled() {
        let in_flight = Arc::new(InFlightQueries::default());
        let gate = Arc::new(Semaphore::new(0));
        let asked = Arc::new(AtomicU32::new(0));
        let join = || {
            let in_flight = Arc::clone(&in_flight);
            let gate = Arc::clone(&gate);
            let asked = Arc::clone(&asked);
            tokio::spawn(async move {
                let ask = || async {
                    asked.fetch_add(1, Ordering::Relaxed);
                    gate.acquire().await.expect("the gate is never closed").forget();
                    Ok(Arc::new(ForwardedAnswer::example(60)))
                };
                in_flight.join(&key(), ask).await.is_ok()
            })
        };
        let first = join();
        while asked.load(Ordering::Relaxed) == 0 {
            tokio::task::yield_now().await;
        }
        let others = [join(), join()];
        tokio::task::yield_now().await;
        first.abort();
        assert!(first.await.is_err());
        gate.add_permits(1);
        for other in others {
            assert!(other.await.unwrap());
        }
        assert_eq!(asked.load(Ordering::Relaxed), 2, "the cancelled task and one of the others");
        assert!(in_flight.table().is_empty(), "the table is empty");
    }
}
