//! Contexts for zstd decompression, which all threads share.
//!
//! Allocating one, with its window, can cost more than decompressing a small batch. One per thread
//! would take megabytes for each thread that has ever seen a batch.

use std::io;
use std::sync::{Mutex, PoisonError};

use zstd::stream::raw::{InBuffer, Operation, OutBuffer, WriteBuf};
use zstd::zstd_safe::{DCtx, DParameter, ErrorCode, ResetDirective, get_error_name};

/// The largest context that is kept. It covers the 2 MiB window of the default level.
const MAX_KEPT_BYTES: usize = 4 * 1024 * 1024;
const MAX_KEPT_COUNT: usize = 16;

pub(super) static ZSTD_CONTEXTS: ContextPool = ContextPool::new();

/// The contexts that are not in use.
pub(super) struct ContextPool(Mutex<Vec<DCtx<'static>>>);

impl ContextPool {
    const fn new() -> Self {
        Self(Mutex::new(Vec::new()))
    }

    /// Returns a context for frames whose window has at most 2^`window_log_max` bytes.
    pub(super) fn take(&'static self, window_log_max: u32) -> io::Result<ZstdContext> {
        let kept = self.0.lock().unwrap_or_else(PoisonError::into_inner).pop();
        let mut taken = ZstdContext { context: kept, pool: self };
        // Its last frame may be unfinished.
        taken.reinit()?;
        taken.get().set_parameter(DParameter::WindowLogMax(window_log_max)).map_err(io_error)?;
        Ok(taken)
    }
}

/// Returns to its pool when it is dropped.
pub(super) struct ZstdContext {
    context: Option<DCtx<'static>>,
    pool: &'static ContextPool,
}

impl ZstdContext {
    fn get(&mut self) -> &mut DCtx<'static> {
        self.context.get_or_insert_with(DCtx::create)
    }
}

impl Operation for ZstdContext {
    fn run<C: WriteBuf + ?Sized>(
        &mut self,
        input: &mut InBuffer<'_>,
        output: &mut OutBuffer<'_, C>,
    ) -> io::Result<usize> {
        self.get().decompress_stream(output, input).map_err(io_error)
    }

    fn reinit(&mut self) -> io::Result<()> {
        self.get().reset(ResetDirective::SessionOnly).map(drop).map_err(io_error)
    }

    fn finish<C: WriteBuf + ?Sized>(
        &mut self,
        _: &mut OutBuffer<'_, C>,
        is_frame_finished: bool,
    ) -> io::Result<usize> {
        if is_frame_finished { Ok(0) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }
}

impl Drop for ZstdContext {
    fn drop(&mut self) {
        let mut kept = self.pool.0.lock().unwrap_or_else(PoisonError::into_inner);
        if kept.len() < MAX_KEPT_COUNT {
            kept.extend(self.context.take_if(|context| context.sizeof() <= MAX_KEPT_BYTES));
        }
    }
}

fn io_error(code: ErrorCode) -> io::Error {
    io::Error::other(get_error_name(code))
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use zstd::stream::zio::Reader;

    use super::*;

    fn read(pool: &'static ContextPool, frames: &[u8]) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        Reader::new(frames, pool.take(23).unwrap()).read_to_end(&mut out).map(|_| out).ok()
    }

    #[test]
    fn another_thread_reuses_the_context_of_a_truncated_frame() {
        static POOL: ContextPool = ContextPool::new();
        let plain: Vec<u8> = (0..200_000u32).map(|n| (n.wrapping_mul(n) >> 7) as u8).collect();
        let frame = zstd::encode_all(&plain[..], 3).unwrap();
        assert!(read(&POOL, &frame[..frame.len() - 10]).is_none());
        let twice = std::thread::spawn(move || read(&POOL, &frame.repeat(2))).join().unwrap();
        assert!(twice == Some(plain.repeat(2)));
        assert_eq!(POOL.0.lock().unwrap().len(), 1);
    }

    #[test]
    fn a_context_with_a_large_window_is_not_kept() {
        static POOL: ContextPool = ContextPool::new();
        let (plain, mut stream) = (vec![7; 9 << 20], zstd::Encoder::new(Vec::new(), 1).unwrap());
        stream.window_log(23).unwrap();
        io::Write::write_all(&mut stream, &plain).unwrap();
        assert!(read(&POOL, &stream.finish().unwrap()) == Some(plain));
        assert_eq!(POOL.0.lock().unwrap().len(), 0);
    }
}
