//! The security profiles that confine a container.

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Privileges {
    pub selinux: Option<SeLinuxContext>,
    pub seccomp: Option<Seccomp>,
    pub apparmor: Option<AppArmorMode>,
    /// Set-user-ID binaries gain no privileges.
    pub no_new_privileges: bool,
}

/// Nodes obey only `disable`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SeLinuxContext {
    pub disable: bool,
    pub user: String,
    pub role: String,
    pub kind: String,
    pub level: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seccomp {
    pub mode: SeccompMode,
    /// JSON, for the mode `Custom`.
    pub profile: Vec<u8>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SeccompMode {
    #[default]
    Default,
    Unconfined,
    Custom,
    Unknown(i32),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AppArmorMode {
    #[default]
    Default,
    Disabled,
    Unknown(i32),
}
