//! Repositories of backups.
