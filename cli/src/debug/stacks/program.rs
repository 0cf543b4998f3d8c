//! Unwind tables and symbol names of a process's executable and libraries.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::ops::Range;
use std::path::PathBuf;

use framehop::{CacheNative, ExplicitModuleSectionInfo, FrameAddress, Module, UnwinderNative};
use milena_runtime::system::proc_files::parse_proc;
use object::elf::PF_X;
use object::{
    Object as _, ObjectSection as _, ObjectSegment as _, ObjectSymbol as _, ReadCache, SegmentFlags,
};
use procfs_core::process::{MMPermissions, MMapPath, MemoryMap, MemoryMaps};

use super::capture::Snapshot;
use crate::platform::Registers;

/// The files mapped into a process, with an unwinder for their code.
pub struct Program {
    files: Vec<MappedFile>,
    unwinder: UnwinderNative<Vec<u8>>,
}

/// An executable or library mapped into a process.
struct MappedFile {
    /// A path at which it can be read, even if the process sees a different file system than this
    /// one.
    path: String,
    memory: Range<u64>,
    /// The load bias: the address in memory minus the address that the file declares.
    bias: u64,
}

impl Program {
    /// Reads the files mapped into a process, skipping those that cannot be read.
    pub fn read(process: u32) -> Self {
        let program = fs::read_link(format!("/proc/{process}/exe")).unwrap_or_default();
        let mut unwinder = UnwinderNative::new();
        let mut files = Vec::new();
        for (path, mapped) in mapped_files(process) {
            let path = if program == path {
                // This path works even if the binary was replaced by a newer version.
                format!("/proc/{process}/exe")
            } else {
                format!("/proc/{process}/root{}", path.display())
            };
            if let Some((file, module)) = open(path, &mapped) {
                unwinder.add_module(module);
                files.push(file);
            }
        }
        Self { files, unwinder }
    }

    /// Returns the code addresses of a stack's frames, innermost first.
    pub fn unwind(&self, snapshot: &Snapshot, most: usize) -> Vec<u64> {
        let Snapshot { registers, memory, .. } = snapshot;
        let start = registers.stack;
        let mut read = |address: u64| {
            let at = usize::try_from(address.checked_sub(start).ok_or(())?).map_err(|_| ())?;
            let bytes = memory.get(at..).and_then(|rest| rest.first_chunk()).ok_or(())?;
            Ok(u64::from_le_bytes(*bytes))
        };
        let frame = registers.frame.or_else(|| self.first_frame(start, &mut read)).unwrap_or(0);
        let mut cache = <CacheNative>::new();
        let native = native(registers, frame);
        let mut frames =
            self.unwinder.iter_frames(registers.instruction, native, &mut cache, &mut read);
        let mut places = Vec::new();
        // An error just ends the walk; the frames found so far are kept.
        while places.len() < most
            && let Ok(Some(frame)) = frames.next()
        {
            places.push(match frame {
                FrameAddress::InstructionPointer(_) => frame.address(),
                FrameAddress::ReturnAddress(_) => frame.address_for_lookup(),
            });
        }
        places
    }

    /// Scans the stack for the first pair of frame pointer and return address. This substitutes for
    /// the frame pointer of a thread that cannot be stopped.
    fn first_frame(
        &self,
        start: u64,
        read: &mut impl FnMut(u64) -> Result<u64, ()>,
    ) -> Option<u64> {
        let is_code = |place: u64| self.files.iter().any(|file| file.memory.contains(&place));
        let mut at = start;
        loop {
            let (caller, place) = (read(at).ok()?, read(at + 8).ok()?);
            if caller > at && read(caller).is_ok() && is_code(place) {
                return Some(at);
            }
            at += 8;
        }
    }

    /// Resolves code addresses to function names.
    pub fn names(&self, places: &BTreeSet<u64>) -> BTreeMap<u64, String> {
        let mut names = BTreeMap::new();
        for file in &self.files {
            file.add_names(places, &mut names);
        }
        names
    }
}

#[cfg(target_arch = "x86_64")]
fn native(registers: &Registers, frame: u64) -> framehop::UnwindRegsNative {
    framehop::UnwindRegsNative::new(registers.instruction, registers.stack, frame)
}

#[cfg(target_arch = "aarch64")]
fn native(registers: &Registers, frame: u64) -> framehop::UnwindRegsNative {
    // Return addresses may be signed in the bits that no address of a process uses.
    let mask = framehop::aarch64::PtrAuthMask::from_max_known_address((1 << 48) - 1);
    let Registers { stack, link, .. } = *registers;
    framehop::UnwindRegsNative::new_with_ptr_auth_mask(mask, link, stack, frame)
}

/// Returns the regions of each file that is mapped into a process.
fn mapped_files(process: u32) -> BTreeMap<PathBuf, Vec<MemoryMap>> {
    let mut files: BTreeMap<PathBuf, Vec<MemoryMap>> = BTreeMap::new();
    for part in parse_proc::<MemoryMaps>(&format!("{process}/maps")).into_iter().flatten() {
        if let MMapPath::Path(path) = &part.pathname {
            files.entry(path.clone()).or_default().push(part);
        }
    }
    files
}

fn open(path: String, parts: &[MemoryMap]) -> Option<(MappedFile, Module<Vec<u8>>)> {
    let code = parts.iter().find(|part| part.perms.contains(MMPermissions::EXECUTE))?;
    let bytes = ReadCache::new(File::open(&path).ok()?);
    let object = object::File::parse(&bytes).ok()?;
    // An executable has one code segment. Its mapping starts at the page that contains its first
    // byte.
    let segment = object.segments().find(|segment| match segment.flags() {
        SegmentFlags::Elf { p_flags, .. } => p_flags.contains(PF_X),
        _ => false,
    })?;
    let (position, _) = segment.file_range();
    let stated = segment.address().wrapping_add(code.offset).wrapping_sub(position);
    let bias = code.address.0.wrapping_sub(stated);
    let section = |name: &str| {
        let section = object.section_by_name(name)?;
        Some((section.address()..section.address() + section.size(), section))
    };
    let range = |name: &str| section(name).map(|(range, _)| range);
    let data = |name: &str| section(name)?.1.data().ok().map(<[u8]>::to_vec);
    let sections = ExplicitModuleSectionInfo {
        text_svma: range(".text"),
        got_svma: range(".got"),
        eh_frame_svma: range(".eh_frame"),
        eh_frame: data(".eh_frame"),
        eh_frame_hdr_svma: range(".eh_frame_hdr"),
        eh_frame_hdr: data(".eh_frame_hdr"),
        ..ExplicitModuleSectionInfo::default()
    };
    let start = parts.iter().map(|part| part.address.0).min()?;
    let end = parts.iter().map(|part| part.address.1).max()?;
    let module = Module::new(path.clone(), start..end, bias, sections);
    Some((MappedFile { path, memory: start..end, bias }, module))
}

impl MappedFile {
    fn add_names(&self, places: &BTreeSet<u64>, names: &mut BTreeMap<u64, String>) {
        let here: Vec<u64> = places.range(self.memory.clone()).copied().collect();
        if here.is_empty() {
            return;
        }
        let Ok(file) = File::open(&self.path) else { return };
        let bytes = ReadCache::new(file);
        let Ok(object) = object::File::parse(&bytes) else { return };
        for symbol in object.symbols().chain(object.dynamic_symbols()) {
            let start = self.bias.wrapping_add(symbol.address());
            let inside = start..start.saturating_add(symbol.size());
            let first = here.partition_point(|place| *place < inside.start);
            for place in here.iter().skip(first).take_while(|place| inside.contains(place)) {
                if let Ok(name) = symbol.name() {
                    // The alternate format omits the trailing hash.
                    let name = format!("{:#}", rustc_demangle::demangle(name));
                    names.entry(*place).or_insert(name);
                }
            }
        }
    }
}
