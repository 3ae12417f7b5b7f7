//! Work that blocks, such as reading files, runs outside the threads of the async runtime.

use std::any::Any;

type Outcome = Box<dyn Any + Send>;

/// Runs `work` on tokio's pool of threads. It finishes even if the caller is dropped.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    // Without the boxes, tokio's code for a task would be compiled again for each closure (ADR 0017).
    let work: Box<dyn FnOnce() -> Outcome + Send> = Box::new(move || Box::new(work()));
    let outcome = tokio::task::spawn_blocking(work).await.expect("blocking work does not panic");
    *outcome.downcast().expect("the outcome is what `work` returned")
}

/// Waits for a future within the work of [`blocking`].
pub(crate) fn block_on<T>(call: impl Future<Output = T>) -> T {
    tokio::runtime::Handle::current().block_on(call)
}
