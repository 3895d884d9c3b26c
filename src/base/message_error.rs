//! Defines the error types that carry only a message for a user.
//!
//! A function that another crate calls returns a named error type. If no caller branches on the cause, that type is
//! defined with [`message_error!`](crate::message_error!).

/// Defines an error type that holds a message. It converts from and to `String`, so that `?` works both in the function
/// that fails and in a caller with a frozen signature.
#[macro_export]
macro_rules! message_error {
    ($(#[$attribute:meta])* pub struct $name:ident;) => {
        $(#[$attribute])*
        #[derive(Clone, PartialEq, Eq, Debug)]
        pub struct $name(pub String);

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(&self.0)
            }
        }

        impl std::error::Error for $name {}

        impl From<String> for $name {
            fn from(message: String) -> $name {
                $name(message)
            }
        }

        impl From<&str> for $name {
            fn from(message: &str) -> $name {
                $name(message.to_owned())
            }
        }

        impl From<$name> for String {
            fn from(error: $name) -> String {
                error.0
            }
        }
    };
}
