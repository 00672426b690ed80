//! Rules for the fields whose types alone do not say how to convert them.

use super::Wire;
use crate::DecodeError;
use crate::error::need;
use model::reason::Reason;
use std::fmt::Display;
use std::str::FromStr;

/// Converts a field of type `M` in the model to and from one of type `W` in a message.
pub(crate) trait Rule<M, W> {
    fn write(self, value: &M) -> W;
    fn read(self, wire: W) -> Result<M, DecodeError>;
}

/// A message or `oneof` that must be present. The text names it in the error.
pub(crate) struct Required(pub(crate) &'static str);

impl<M: Wire<W>, W> Rule<M, Option<W>> for Required {
    fn write(self, value: &M) -> Option<W> {
        Some(value.to_wire())
    }
    fn read(self, wire: Option<W>) -> Result<M, DecodeError> {
        M::from_wire(need(self.0, wire)?)
    }
}

/// A message that is always written, and has the default value if it is absent.
pub(crate) struct OrDefault;

impl<M: Wire<W>, W: Default> Rule<M, Option<W>> for OrDefault {
    fn write(self, value: &M) -> Option<W> {
        Some(value.to_wire())
    }
    fn read(self, wire: Option<W>) -> Result<M, DecodeError> {
        M::from_wire(wire.unwrap_or_default())
    }
}

/// A message that is absent at the default value, which older formats can then represent.
pub(crate) struct OmitDefault;

impl<M: Wire<W> + Default + PartialEq, W> Rule<M, Option<W>> for OmitDefault {
    fn write(self, value: &M) -> Option<W> {
        (*value != M::default()).then(|| value.to_wire())
    }
    fn read(self, wire: Option<W>) -> Result<M, DecodeError> {
        wire.map_or_else(|| Ok(M::default()), M::from_wire)
    }
}

/// Addresses or subnets as strings. The text says what is expected, for the error.
#[derive(Clone, Copy)]
pub(crate) struct Text(pub(crate) &'static str);

impl<M: Display + FromStr> Rule<M, String> for Text {
    fn write(self, value: &M) -> String {
        value.to_string()
    }
    fn read(self, text: String) -> Result<M, DecodeError> {
        let what = self.0;
        text.parse().map_err(|_| DecodeError::Text { what, text })
    }
}

impl<M: Display + FromStr> Rule<Option<M>, Option<String>> for Text {
    fn write(self, value: &Option<M>) -> Option<String> {
        value.as_ref().map(M::to_string)
    }
    fn read(self, text: Option<String>) -> Result<Option<M>, DecodeError> {
        text.map(|text| self.read(text)).transpose()
    }
}

impl<M: Display + FromStr> Rule<Vec<M>, Vec<String>> for Text {
    fn write(self, values: &Vec<M>) -> Vec<String> {
        values.iter().map(M::to_string).collect()
    }
    fn read(self, texts: Vec<String>) -> Result<Vec<M>, DecodeError> {
        texts.into_iter().map(|text| self.read(text)).collect()
    }
}

/// As [`Text`], with the empty string for `None`.
pub(crate) struct TextOrEmpty(pub(crate) &'static str);

impl<M: Display + FromStr> Rule<Option<M>, String> for TextOrEmpty {
    fn write(self, value: &Option<M>) -> String {
        value.as_ref().map_or_else(String::new, M::to_string)
    }
    fn read(self, text: String) -> Result<Option<M>, DecodeError> {
        Text(self.0).read((!text.is_empty()).then_some(text))
    }
}

/// The name of a reason, or the empty string. An unknown name counts as none.
pub(crate) struct Named;

impl Rule<Option<Reason>, String> for Named {
    fn write(self, value: &Option<Reason>) -> String {
        value.map_or("", Reason::name).into()
    }
    fn read(self, name: String) -> Result<Option<Reason>, DecodeError> {
        Ok(Reason::named(&name))
    }
}

/// A message that `build.rs` puts into a box.
pub(crate) struct Boxed;

impl<M: Wire<W>, W> Rule<M, Box<W>> for Boxed {
    fn write(self, value: &M) -> Box<W> {
        Box::new(value.to_wire())
    }
    fn read(self, wire: Box<W>) -> Result<M, DecodeError> {
        M::from_wire(*wire)
    }
}

/// A message `W`, or a box with one. It lets `oneof!` treat both alike.
pub(crate) trait MaybeBoxed<W> {
    fn wrap(message: W) -> Self;
    fn inner(self) -> W;
}

impl<W> MaybeBoxed<W> for W {
    fn wrap(message: W) -> W {
        message
    }
    fn inner(self) -> W {
        self
    }
}

impl<W> MaybeBoxed<W> for Box<W> {
    fn wrap(message: W) -> Box<W> {
        Box::new(message)
    }
    fn inner(self) -> W {
        *self
    }
}
