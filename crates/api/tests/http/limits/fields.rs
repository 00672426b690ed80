//! Finds the lists, maps and strings of a JSON type, by decoding it from a source that has every field.

use serde::de::value::{Error, MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Deserializer, IntoDeserializer, Visitor};
use serde_json::Value;
use std::cell::RefCell;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    List,
    Map,
    Text,
}

/// The step to the first item of a list.
const ITEM: &str = "[]";

#[derive(Clone, Debug)]
pub(super) struct Field {
    steps: Vec<&'static str>,
    pub(super) kind: Kind,
}

impl Field {
    /// Its name in the limits.
    pub(super) fn path(&self) -> String {
        let keys = self.steps.iter().copied().filter(|step| *step != ITEM);
        Vec::from_iter(keys).join(".")
    }

    /// Its value in `body`. Missing parents are created.
    pub(super) fn at<'a>(&self, body: &'a mut Value) -> &'a mut Value {
        self.steps.iter().fold(body, |parent, step| {
            if *step != ITEM {
                return &mut parent[*step];
            }
            if parent.is_null() {
                *parent = Value::Array(vec![Value::Null]);
            }
            &mut parent[0]
        })
    }
}

pub(super) fn of<T: DeserializeOwned>() -> Vec<Field> {
    let found = RefCell::default();
    let source = Source {
        steps: Vec::new(),
        found: &found,
    };
    T::deserialize(source).expect("a type that is made of JSON's types");
    found.into_inner()
}

struct Source<'a> {
    steps: Vec<&'static str>,
    found: &'a RefCell<Vec<Field>>,
}

impl Source<'_> {
    fn note(&self, kind: Kind) {
        let steps = self.steps.clone();
        self.found.borrow_mut().push(Field { steps, kind });
    }

    fn inner(&self, step: &'static str) -> Self {
        Source {
            steps: [&self.steps[..], &[step]].concat(),
            found: self.found,
        }
    }
}

impl IntoDeserializer<'_, Error> for Source<'_> {
    type Deserializer = Self;
    fn into_deserializer(self) -> Self {
        self
    }
}

macro_rules! numbers {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            visitor.visit_u64(0)
        }
    )*};
}

impl<'de> Deserializer<'de> for Source<'_> {
    type Error = Error;

    /// A type that takes any JSON gets a list of nulls.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.steps.last() {
            Some(&ITEM) => visitor.visit_unit(),
            _ => self.deserialize_seq(visitor),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.note(Kind::List);
        self.deserialize_tuple(1, visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(SeqDeserializer::new((0..len).map(|_| self.inner(ITEM))))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.note(Kind::Map);
        self.deserialize_struct("", &["key"], visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let fields = fields.iter().map(|name| (*name, self.inner(name)));
        visitor.visit_map(MapDeserializer::new(fields))
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.note(Kind::Text);
        visitor.visit_str("")
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_bool(false)
    }

    numbers! {
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_f32 deserialize_f64
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64
    }

    serde::forward_to_deserialize_any! {
        char str bytes byte_buf unit unit_struct newtype_struct tuple_struct enum identifier ignored_any
    }
}
