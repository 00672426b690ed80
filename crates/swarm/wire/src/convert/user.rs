//! Users, and the requests that change them.

use super::each;
use crate::DecodeError;
use crate::error::need;
use crate::pb::control::{self, user_write::Action};
use crate::pb::objects as pb;
use model::Timestamp;
use model::user::{Fingerprint, User, UserAction, UserCertificate, UserWrite, Users};

impl From<&Users> for pb::Users {
    fn from(users: &Users) -> Self {
        pb::Users {
            ca: users.ca.as_ref().map(Into::into),
            list: users.list.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<pb::Users> for Users {
    type Error = DecodeError;
    fn try_from(users: pb::Users) -> Result<Self, DecodeError> {
        Ok(Users {
            ca: users.ca.map(Into::into),
            list: each(users.list)?,
        })
    }
}

impl From<&User> for pb::User {
    fn from(user: &User) -> Self {
        pb::User {
            id: user.id.clone(),
            name: user.name.clone(),
            grant: Some((&user.grant).into()),
            certificate: Some((&user.certificate).into()),
            version: user.version,
            reductions: user.reductions,
            created_at: user.created_at.0,
        }
    }
}

impl TryFrom<pb::User> for User {
    type Error = DecodeError;
    fn try_from(user: pb::User) -> Result<Self, DecodeError> {
        Ok(User {
            id: user.id,
            name: user.name,
            grant: need("the grant of a user", user.grant)?.try_into()?,
            certificate: need("the certificate of a user", user.certificate)?.try_into()?,
            version: user.version,
            reductions: user.reductions,
            created_at: Timestamp(user.created_at),
        })
    }
}

impl From<&UserCertificate> for pb::UserCertificate {
    fn from(certificate: &UserCertificate) -> Self {
        pb::UserCertificate {
            fingerprint: certificate.fingerprint.0.to_vec().into(),
            expires_at: certificate.expires_at.0,
            host: certificate.host.clone(),
        }
    }
}

impl TryFrom<pb::UserCertificate> for UserCertificate {
    type Error = DecodeError;
    fn try_from(certificate: pb::UserCertificate) -> Result<Self, DecodeError> {
        let digest = certificate.fingerprint[..].try_into().ok();
        Ok(UserCertificate {
            fingerprint: Fingerprint(need("the fingerprint of a certificate", digest)?),
            expires_at: Timestamp(certificate.expires_at),
            host: certificate.host,
        })
    }
}

impl From<&UserWrite> for control::UserWrite {
    fn from(write: &UserWrite) -> Self {
        let action = match &write.action {
            UserAction::Create {
                id,
                grant,
                certificate,
                ca,
            } => Action::Create(control::CreateUser {
                id: id.clone(),
                grant: Some(grant.into()),
                certificate: Some(certificate.into()),
                ca: Some(ca.into()),
            }),
            UserAction::Update { version, grant } => Action::Update(control::UpdateUser {
                version: *version,
                grant: Some(grant.into()),
            }),
            UserAction::Renew { id, certificate } => Action::Renew(control::RenewUser {
                id: id.clone(),
                certificate: Some(certificate.into()),
            }),
            UserAction::Remove => Action::Remove(control::Done {}),
        };
        control::UserWrite {
            name: write.name.clone(),
            action: Some(action),
        }
    }
}

impl TryFrom<control::UserWrite> for UserWrite {
    type Error = DecodeError;
    fn try_from(write: control::UserWrite) -> Result<Self, DecodeError> {
        let action = match need("the change of a user (or it is unknown)", write.action)? {
            Action::Create(create) => UserAction::Create {
                id: create.id,
                grant: need("the grant of a user", create.grant)?.try_into()?,
                certificate: need("the certificate of a user", create.certificate)?.try_into()?,
                ca: need("the CA of the users", create.ca)?.into(),
            },
            Action::Update(update) => UserAction::Update {
                version: update.version,
                grant: need("the grant of a user", update.grant)?.try_into()?,
            },
            Action::Renew(renew) => UserAction::Renew {
                id: renew.id,
                certificate: need("the certificate of a user", renew.certificate)?.try_into()?,
            },
            Action::Remove(control::Done {}) => UserAction::Remove,
        };
        let name = write.name;
        Ok(UserWrite { name, action })
    }
}
