//! The methods of `async_impl` behave like those of `async_trait`. Tests in that crate would build `syn` a second time.

use std::sync::Arc;

use futures_util::FutureExt;

#[async_trait::async_trait]
trait Joiner {
    type Joined;
    async fn join(&self, words: &[&str], ends: (char, char)) -> Self::Joined;
    async fn mark(&self, marked: &mut bool, guard: Arc<()>);
}

struct Separator(&'static str);

#[async_impl::async_impl]
impl Joiner for Separator {
    type Joined = String;

    async fn join(&self, words: &[&str], (first, last): (char, char)) -> Self::Joined {
        format!("{first}{}{last}", words.join(self.0))
    }

    async fn mark(&self, marked: &mut bool, _: Arc<()>) {
        *marked = true;
    }
}

#[test]
fn arguments_may_be_borrowed_or_patterns() {
    let joiner: &dyn Joiner<Joined = String> = &Separator("-");
    let joined = joiner.join(&["a", "b"], ('<', '>')).now_or_never();
    assert_eq!(joined.as_deref(), Some("<a-b>"));
}

#[test]
fn a_future_owns_unused_arguments_and_does_nothing_until_it_is_polled() {
    let (mut marked, guard) = (false, Arc::new(()));
    let future = Separator("").mark(&mut marked, guard.clone());
    assert_eq!(Arc::strong_count(&guard), 2);
    drop(future);
    assert_eq!((marked, Arc::strong_count(&guard)), (false, 1));
}
