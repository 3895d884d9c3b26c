//! The requests to a state machine as a table: each is a type of its own, with its own type of answer.

/// Defines the request and the answer of a shard, as enums over the rows of the table:
///
/// ```text
/// typed_requests! {
///     GroupRequest, GroupAnswer;
///     DeleteGroup -> ();
/// }
/// ```
macro_rules! typed_requests {
    ($requests:ident, $answers:ident; $($request:ident -> $answer:ty;)*) => {
        #[derive(Clone, Debug)]
        pub enum $requests {
            $($request($request),)*
        }

        #[derive(Clone, PartialEq, Eq, Debug)]
        pub enum $answers {
            $($request($answer),)*
        }

        $(impl<S> $crate::shard::TypedRequest<S> for $request
        where
            S: $crate::shard::Shard<Request = $requests, Answer = $answers>,
        {
            type Answer = $answer;

            fn into_request(self) -> $requests {
                $requests::$request(self)
            }

            fn answer(answer: $answers) -> $answer {
                // A table may have one row only.
                #[allow(unreachable_patterns)]
                match answer {
                    $answers::$request(answer) => answer,
                    other => unreachable!("the answer to another request: {other:?}"),
                }
            }
        })*
    };
}

pub(super) use typed_requests;
