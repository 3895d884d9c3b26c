//! The table of requests to a state machine. Each request is a separate type with its own response type.

/// Defines the request and response enums of a shard, with one variant for each row of the table:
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
                // A table may have only one row.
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
