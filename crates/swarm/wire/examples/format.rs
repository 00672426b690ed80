//! Prints the fields of this version's log format; see `wire::log::formats`.

fn main() {
    print!("{}", wire::log::formats::FIELDS);
}
