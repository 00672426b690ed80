//! Quotes, escapes and every form of substitution.

use crate::transcript::planned;

const CASES: &str = r#"
$A ${A}x $Ax            | a/b/c.tar.gz a/b/c.tar.gzx
\$A '$A' "\$A" "'$B'"   | $A $A $A 'b'
"a\b\\c\"" a\b          | a\b\c" ab
$ a$ $1x $$             | $ a$ x
${U:-d} ${E:-d} ${B:-d} | d d b
${U-d} <${E-d}>         | d <>
<${U:+x}${E:+x}>${B:+x} | <>x
<${U+x}>${E+x}          | <>x
${U:-${E:-"}$B"}}       | }b
<${E?}${B:?}>           | <b>
${A#*/} ${A##*/}        | b/c.tar.gz c.tar.gz
${A%.*} ${A%%.*}        | a/b/c.tar a/b/c
${A#b} ${A#?/$B}        | a/b/c.tar.gz /c.tar.gz
${A/./-} ${A//./-}      | a/b/c-tar.gz a/b/c-tar-gz
${A//\//} ${A/b*./é}    | abc.tar.gz a/égz
${U?}                   | !U: is not allowed to be unset
${E:?}                  | !E: is not allowed to be empty
${U:?say it}            | !U: say it
${A                     | !missing '}'
${}                     | !bad substitution
${A:1:2}                | !unsupported modifier (:1)
${A/b}                  | !missing '/'
"a                      | !matching double-quote
it's                    | !matching single-quote"#;

#[test]
fn words_expand_as_in_docker() {
    for case in CASES.lines().skip(1) {
        let (text, want) = case.split_once(" | ").unwrap();
        let got = planned(&format!(
            "FROM scratch\nENV A=a/b/c.tar.gz B=b E=\nUSER {text}"
        ));
        match want.strip_prefix('!') {
            Some(why) => assert!(got.unwrap_err().message.contains(why), "{case}"),
            None => assert_eq!(got.unwrap().target.config.user.trim(), want, "{case}"),
        }
    }
}
