//! Offsets that a follower never had and its leader has lost. The follower skips them if it takes
//! over, also after a restart.

use milena_protocol::ids::Offset;

use crate::error::StorageError;
use crate::health;
use crate::log::writer::Log;
use crate::state_files::RESERVED_OFFSETS;

impl Log {
    /// The number of offsets that are skipped for a lost tail of unknown length. It exceeds the
    /// uncompressed records that a write buffer or sync journal of the default size can hold.
    pub const UNKNOWN_TAIL_OFFSETS: i64 = 100_000_000;

    /// Records durably that the offsets below `end` have been used, until
    /// [`Self::release_offsets`]. Blocks.
    ///
    /// # Errors
    /// Fails if the file cannot be written. The reservation still applies to this process.
    pub fn reserve_offsets(&mut self, end: Offset) -> Result<(), StorageError> {
        if self.reserved_end >= Some(end) {
            return Ok(());
        }
        self.reserved_end = Some(end);
        let environment = &self.state.environment;
        let (disk, text) = (&*environment.disk, end.to_string());
        let write = || RESERVED_OFFSETS.replace(disk, self.path(), &text);
        environment.with_reserve(|| environment.check_io("reserve lost offsets", write()))
    }

    /// Returns the end of the [reserved offsets](Self::reserve_offsets), if there are any.
    #[inline]
    pub fn reserved_end(&self) -> Option<Offset> {
        self.reserved_end
    }

    /// Ends a reservation: the offsets are skipped, or another leader has done that.
    #[inline]
    pub fn release_offsets(&mut self) {
        if self.reserved_end.take().is_some() {
            self.remove_reservation();
        }
    }

    #[cold]
    fn remove_reservation(&self) {
        // A file that stays can only cause a needless skip.
        let path = RESERVED_OFFSETS.path(self.path());
        let _ = self.state.environment.disk.remove_if_present(&path);
    }

    /// Reads the reservation of an earlier process. A damaged one has an unknown length.
    pub(crate) fn load_reserved_offsets(&mut self) -> Result<(), StorageError> {
        let environment = &self.state.environment;
        let read = RESERVED_OFFSETS.read(&*environment.disk, self.path(), |text| text.parse().ok());
        self.reserved_end = match read {
            Ok(end) => end.map(Offset),
            Err(file) if health::is_exhaustion(&file.cause) => {
                return environment.check_io("read reserved offsets", Err(file.cause));
            }
            Err(_) => Some(self.log_end_offset().plus(Self::UNKNOWN_TAIL_OFFSETS)),
        };
        Ok(())
    }
}
