//! An actor that runs one I/O loop, for as long as its parent runs.

use std::sync::Arc;

use futures_util::{FutureExt, future::BoxFuture};
use libprocess::{Actor, Context, Exit};

struct Worker;

impl Actor for Worker {
    type Args = Arc<dyn Fn() -> BoxFuture<'static, Result<(), Exit>> + Send + Sync>;
    /// The loop has ended.
    type Message = Result<(), Exit>;

    async fn start(run: Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.without_deadline(|ctx| ctx.pipe(run(), |result| result));
        Ok(Worker)
    }

    async fn handle(&mut self, result: Self::Message, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        result
    }
}

pub(crate) async fn start<A, F, Parent: Actor>(
    name: &'static str,
    args: A,
    run: fn(A) -> F,
    ctx: &mut Context<Parent>,
) -> Result<(), Exit>
where
    A: Clone + Send + Sync + 'static,
    F: Future<Output = Result<(), Exit>> + Send + 'static,
{
    let spawn = ctx.spawn::<Worker>(name, Arc::new(move || run(args.clone()).boxed()));
    spawn.await?;
    Ok(())
}
