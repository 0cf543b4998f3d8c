//! Settings of mirroring.

use super::super::declaration::string;
use super::super::key::keys;

keys! { MIRROR_KEYS =>
    /// The directory with the client properties that links use to connect to their sources. A link
    /// can name no file outside it.
    MILENA_MIRROR_CONFIG_DIR: String = string("milena.mirror.config.dir")
        .default("/etc/milena/mirror").unlisted();
}
