//! Apache's variant of md5crypt, the default of `htpasswd`, which the guides for Traefik use.

use md5::{Digest, Md5};
use model::route::htpasswd::APR1;

/// The longest password in bytes, as in `htpasswd`. Each byte is hashed some 2,000 times.
const MAX_PASSWORD_BYTES: usize = 256;
const DIGITS: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
/// The order in which the digest's bytes are encoded.
const ORDER: [usize; 16] = [12, 6, 0, 13, 7, 1, 14, 8, 2, 15, 9, 3, 5, 10, 4, 11];

/// Whether the password is right; `None` for another kind of hash.
pub(crate) fn verify(password: &[u8], hash: &str) -> Option<bool> {
    let (salt, expected) = hash.strip_prefix(APR1)?.split_once('$')?;
    if password.len() > MAX_PASSWORD_BYTES {
        return Some(false);
    }
    let digest = digest(password, salt.as_bytes());
    let bits = u128::from_le_bytes(ORDER.map(|at| digest[at]));
    let text = (0..u128::BITS)
        .step_by(6)
        .map(|at| DIGITS[(bits >> at) as usize & 63]);
    // The comparison takes constant time, so that its duration does not reveal where the hashes differ.
    Some(
        text.len() == expected.len()
            && text
                .zip(expected.bytes())
                .fold(0, |sum, (a, b)| sum | (a ^ b))
                == 0,
    )
}

fn digest(password: &[u8], salt: &[u8]) -> [u8; 16] {
    let md5 = |parts: &[&[u8]]| -> [u8; 16] { Md5::digest(parts.concat()).into() };
    let length = password.len();
    let mut tail = Vec::from_iter(
        md5(&[password, salt, password])
            .into_iter()
            .cycle()
            .take(length),
    );
    let shifts = (0..).map(|it| length >> it).take_while(|it| *it > 0);
    tail.extend(shifts.map(|it| if it & 1 == 1 { 0 } else { password[0] }));
    (0..1000).fold(
        md5(&[password, APR1.as_bytes(), salt, &tail]),
        |last, round| {
            let (first, end) = if round % 2 == 1 {
                (password, &last[..])
            } else {
                (&last[..], password)
            };
            let unless = |divisor: u32, part| if round % divisor == 0 { &[][..] } else { part };
            md5(&[first, unless(3, salt), unless(7, password), end])
        },
    )
}
