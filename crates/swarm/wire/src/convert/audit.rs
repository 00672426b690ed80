//! Audit records.

use crate::pb::objects as pb;
use model::Timestamp;
use model::audit::AuditRecord;
use std::sync::Arc;

impl From<&AuditRecord> for pb::AuditRecord {
    fn from(record: &AuditRecord) -> Self {
        pb::AuditRecord {
            at: record.at.0,
            user: record.user.clone(),
            action: record.action.clone(),
            object: record.object.clone(),
        }
    }
}

impl From<pb::AuditRecord> for AuditRecord {
    fn from(record: pb::AuditRecord) -> Self {
        AuditRecord {
            at: Timestamp(record.at),
            user: record.user,
            action: record.action,
            object: record.object,
        }
    }
}

pub(crate) fn write_audit(records: &[Arc<AuditRecord>]) -> Vec<pb::AuditRecord> {
    records.iter().map(|it| it.as_ref().into()).collect()
}

pub(crate) fn read_audit(records: Vec<pb::AuditRecord>) -> Vec<Arc<AuditRecord>> {
    records.into_iter().map(|it| Arc::new(it.into())).collect()
}
