//! Reads the JSON of an answer, which may be of any size and shape.

use serde_json::Value;

/// The memory for one parsed answer: many times that of the largest page of a list.
const MAX_PARSED_BYTES: usize = 32 << 20;
/// What an object takes once it is parsed, however small it is, and what any other value takes.
const OBJECT_BYTES: usize = 640;
const VALUE_BYTES: usize = 128;
/// Where APIs put the code of an error.
const CODES: [&str; 5] = [
    "/error/code",
    "/action/error/code",
    "/errors/0/code",
    "/code",
    "/id",
];
/// The longest code that is shown. A longer text is a message, which may quote the request.
const MAX_CODE_BYTES: usize = 40;

pub(crate) fn parse(body: &[u8]) -> Result<Value, &'static str> {
    let (mut cost, mut is_text, mut is_escaped) = (0, false, false);
    for byte in body {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = is_text,
            b'"' => is_text = !is_text,
            b'{' if !is_text => cost += OBJECT_BYTES,
            b'[' | b',' if !is_text => cost += VALUE_BYTES,
            _ => {}
        }
        if cost > MAX_PARSED_BYTES {
            return Err("the answer has too many values; ask for fewer in the template's path");
        }
    }
    serde_json::from_slice(body).map_err(|_| "the answer is not JSON; check the URL")
}

/// The provider's code for an error, after a space and in parentheses; empty if it gives none.
pub(crate) fn code(answer: &Value, token: &str) -> String {
    let mut codes = CODES.iter().filter_map(|it| match answer.pointer(it)? {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    });
    let code = codes.find(|it| is_word(it, token));
    code.map(|it| format!(" ({it})")).unwrap_or_default()
}

/// Whether a text from an answer is an ID or a code, and has nothing of the token.
pub(crate) fn is_word(text: &str, token: &str) -> bool {
    (1..=MAX_CODE_BYTES).contains(&text.len())
        && (text.bytes()).all(|it| it.is_ascii_alphanumeric() || b"_-.".contains(&it))
        && !text.contains(token)
        && !token.contains(text)
}

/// Whether `item` has `wanted` at a JSON pointer, in which `*` stands for any element of a list.
pub(crate) fn has_anywhere(item: &Value, pointer: &str, wanted: &Value) -> bool {
    let Some((list, rest)) = pointer.split_once("/*") else {
        return item.pointer(pointer) == Some(wanted);
    };
    let items = item.pointer(list).and_then(Value::as_array);
    (items.into_iter().flatten()).any(|it| has_anywhere(it, rest, wanted))
}
