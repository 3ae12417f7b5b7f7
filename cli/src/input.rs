//! Reads what users give to several commands: option values, files, logins and confirmations.

pub(crate) mod checkout;
pub(crate) mod compose_files;
pub(crate) mod confinement;
pub(crate) mod confirm;
pub(crate) mod csv;
pub(crate) mod environment;
pub(crate) mod health;
pub(crate) mod invalid_value;
pub(crate) mod left_data;
pub(crate) mod list_changes;
pub(crate) mod password;
pub(crate) mod publish;
pub(crate) mod registry_auth;
pub(crate) mod settings;
pub(crate) mod text_file;
pub(crate) mod unsupported;
