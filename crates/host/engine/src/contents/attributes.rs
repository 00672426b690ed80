//! The extended attributes of a volume's files, as GNU tar and bsdtar store them.

use super::FilesError;
use images::tarball::Entry;
use images::tarball::write::Record;

/// The attributes with the access ACL and the default ACL.
pub(super) const ACLS: [&str; 2] = ["system.posix_acl_access", "system.posix_acl_default"];
/// The version of the kernel's format for these attributes.
const ACL_VERSION: u32 = 2;

fn unescape(key: &[u8]) -> Vec<u8> {
    percent_encoding::percent_decode(key).collect()
}

/// The names and values of a member's attributes, with its ACLs.
pub(super) fn of(entry: &Entry) -> Result<Vec<Record>, FilesError> {
    let named = |(key, value): &Record| (unescape(key), value.clone());
    let mut all = Vec::from_iter(entry.xattrs.iter().map(named));
    for (name, text) in ACLS.into_iter().zip(&entry.acls) {
        let is_known = all.iter().any(|(known, _)| known == name.as_bytes());
        let Some(text) = text.as_ref().filter(|_| !is_known) else {
            continue;
        };
        // Without its ACL, the file's group would get the rights of the mask.
        let value = acl(text).ok_or_else(|| {
            FilesError::Invalid(format!(
                "the ACL of {:?} is damaged, or has names without their numbers: make the archive with tar --xattrs --xattrs-include='*'",
                entry.display_name()
            ))
        })?;
        all.push((name.into(), value));
    }
    Ok(all)
}

/// Converts rules such as `user:5:rw-` and `user:games:rw-:5` to the kernel's format.
fn acl(text: &[u8]) -> Option<Vec<u8>> {
    let (text, mut rules) = (String::from_utf8_lossy(text), Vec::new());
    for rule in text.split([',', '\n']).filter(|rule| !rule.is_empty()) {
        let mut fields = rule.split(':');
        let (kind, who, rights) = (fields.next()?, fields.next()?, fields.next()?);
        let tag: u16 = match (kind, who) {
            ("user", "") => 1,
            ("user", _) => 2,
            ("group", "") => 4,
            ("group", _) => 8,
            ("mask", "") => 16,
            ("other", "") => 32,
            _ => return None,
        };
        let id: u32 = match who {
            "" => u32::MAX,
            _ => fields.next().unwrap_or(who).parse().ok()?,
        };
        let bits = rights.bytes().take(3);
        let bits = bits.fold(0_u16, |bits, right| bits << 1 | u16::from(right != b'-'));
        rules.push((tag, id, bits));
    }
    // The kernel requires this order.
    rules.sort_unstable();
    let mut value = ACL_VERSION.to_le_bytes().to_vec();
    for (tag, id, bits) in rules {
        value.extend([tag.to_le_bytes(), bits.to_le_bytes()].concat());
        value.extend(id.to_le_bytes());
    }
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use images::tarball::write::escape;

    #[test]
    fn an_acl_of_bsdtar_equals_that_of_gnu_tar() {
        let bsd = acl(b"user::rwx,group::r-x,other::---,user:games:rw-:5,mask::rwx");
        let gnu = acl(b"user::rwx\nuser:5:rw-\ngroup::r-x\nmask::rwx\nother::---\n");
        assert_eq!(bsd, gnu);
        assert_eq!(gnu.unwrap()[12..20], [2, 0, 6, 0, 5, 0, 0, 0]);
        assert_eq!(acl(b"user::rwx\nuser:games:rw-\n"), None);
    }

    #[test]
    fn names_are_unescaped() {
        assert_eq!(unescape(b"a%20b%3D%C3%A9%zz%"), "a b=é%zz%".as_bytes());
        assert_eq!(unescape(&escape(b"a=%41")), b"a=%41");
    }
}
