//! The macros that generate both directions of a conversion from one list.
//!
//! A field is written `name`, or `ours = theirs` if the message calls it differently. Its types decide how it is converted
//! (see [`Wire`](super::Wire)), unless a [`Rule`](super::rules::Rule) follows a colon. Fields are decoded in the order of
//! the list. Both sides are matched without `..`, so a field or variant that is not listed does not compile.

/// Converts structs to and from messages: `Model = pb::Message { fields }`.
macro_rules! messages {
    ($($model:ty = $message:path { $($field:ident $(= $theirs:ident)? $(: $rule:expr)?),* $(,)? })+) => {$(
        impl $crate::convert::Wire<$message> for $model {
            fn to_wire(&self) -> $message {
                let Self { $($field),* } = self;
                $(let $field = to_wire!($field $(, $rule)?);)*
                $message { $($($theirs:)? $field),* }
            }
            fn from_wire(message: $message) -> Result<Self, $crate::DecodeError> {
                let $message { $($($theirs:)? $field),* } = message;
                Ok(Self { $($field: from_wire!($field $(, $rule)?)?),* })
            }
        }
        exported!($model = $message);
    )+};
}

/// Converts an enum to and from a `oneof`. Its variants are listed in up to three groups:
///
/// - `messages`, whose fields are those of a message: `Ours = Theirs(pb::Message) { fields }`;
/// - `values`, whose only field is the value: `Ours.field = Theirs`;
/// - `units`, which have no fields: `Ours = Theirs(placeholder)`.
macro_rules! oneof {
    (
        $model:ty = $oneof:path;
        $(messages { $(
            $ours:ident = $theirs:ident($message:path) { $($field:ident $(= $renamed:ident)? $(: $rule:expr)?),* $(,)? }
        )+ })?
        $(values { $($our_value:ident.$member:tt = $their_value:ident $(: $value_rule:expr)?),+ $(,)? })?
        $(units { $($our_unit:ident = $their_unit:ident($placeholder:expr)),+ $(,)? })?
    ) => {
        impl $crate::convert::Wire<$oneof> for $model {
            fn to_wire(&self) -> $oneof {
                use $oneof as Theirs;
                match self {
                    $($(Self::$ours { $($field),* } => {
                        $(let $field = to_wire!($field $(, $rule)?);)*
                        let message = { $message { $($($renamed:)? $field),* } };
                        Theirs::$theirs($crate::convert::rules::MaybeBoxed::wrap(message))
                    })+)?
                    $($(Self::$our_value { $member: value } => {
                        Theirs::$their_value(to_wire!(value $(, $value_rule)?))
                    })+)?
                    $($(Self::$our_unit => Theirs::$their_unit($placeholder),)+)?
                }
            }
            fn from_wire(choice: $oneof) -> Result<Self, $crate::DecodeError> {
                use $oneof as Theirs;
                Ok(match choice {
                    $($(Theirs::$theirs(message) => {
                        let $message { $($($renamed:)? $field),* } = $crate::convert::rules::MaybeBoxed::inner(message);
                        Self::$ours { $($field: from_wire!($field $(, $rule)?)?),* }
                    })+)?
                    $($(Theirs::$their_value(value) => {
                        Self::$our_value { $member: from_wire!(value $(, $value_rule)?)? }
                    })+)?
                    $($(Theirs::$their_unit(_) => Self::$our_unit,)+)?
                })
            }
        }
    };
}

/// Converts values to and from messages that have them as their only field: `Model = pb::Message { field }`.
macro_rules! wrappers {
    ($($model:ty = $message:path { $field:ident $(: $rule:expr)? })+) => {$(
        impl $crate::convert::Wire<$message> for $model {
            fn to_wire(&self) -> $message {
                $message { $field: to_wire!(self $(, $rule)?) }
            }
            fn from_wire(message: $message) -> Result<Self, $crate::DecodeError> {
                let $message { $field } = message;
                from_wire!($field $(, $rule)?)
            }
        }
    )+};
}

/// Offers a conversion to other crates, as `From` and `TryFrom`.
macro_rules! exported {
    ($model:ty = $message:path) => {
        impl From<&$model> for $message {
            fn from(value: &$model) -> Self {
                to_wire!(value)
            }
        }
        impl TryFrom<$message> for $model {
            type Error = $crate::DecodeError;
            fn try_from(message: $message) -> Result<Self, $crate::DecodeError> {
                from_wire!(message)
            }
        }
    };
}

/// Encodes one field, by its rule if it has one.
macro_rules! to_wire {
    ($value:expr) => {
        $crate::convert::Wire::to_wire($value)
    };
    ($value:expr, $rule:expr) => {
        $crate::convert::rules::Rule::write($rule, $value)
    };
}

/// Decodes one field, by its rule if it has one.
macro_rules! from_wire {
    ($value:expr) => {
        $crate::convert::Wire::from_wire($value)
    };
    ($value:expr, $rule:expr) => {
        $crate::convert::rules::Rule::read($rule, $value)
    };
}
