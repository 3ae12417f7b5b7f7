//! An index that minisign has signed. The secret keys were thrown away.

/// The only package of [`INDEX`].
pub static PACKAGE: [u8; (1 << 20) + 3] = [7; _];

pub const INDEX: &str = "\
4409f3a73dfbd6a5539b70cad6959503ad9e11fea2726b895e2940148c168a13  swarmd-0.5.0-linux-amd64.deb
";

pub const SIGNATURE: &str = "\
untrusted comment: signature from minisign secret key
RUQY2+k+S1eBpeykDehT+AL0F8OS2g85IicEGJMXw58aRBgf8ka/CVMXBfuY+PmDQpsjk6pglCbSueivbrwFDyRQ059WWenFTwY=
trusted comment: swarmd 0.5.0
6IKBZoagsRynVKVCcEQteBvayoTwBKhu7tGREXYIwlpJIpTvQxvY4YyKxbW31Yd5zysxbaT2QmPMfU4JaqamCQ==
";

pub const KEY_FILE: &str = "\
untrusted comment: minisign public key A581574B3EE9DB18
RWQY2+k+S1eBpbmdAJA7VTMBGaxWDfdfyfsUbQjPH27vpn3wqHH06y0t
";

pub const KEY: &str = "RWQY2+k+S1eBpbmdAJA7VTMBGaxWDfdfyfsUbQjPH27vpn3wqHH06y0t";
pub const OTHER_KEY: &str = "RWQW24E+5kCfpMp4x+IbCAQRIt8gVbnCPtgdmwDr0Wfwo0BCpIAEIJXF";
