//! Linux and macOS.

pub use std::os::unix::fs::FileExt;
use std::{
    fs::{self, DirBuilder, File, Metadata},
    io,
    net::{Ipv4Addr, SocketAddrV4, UdpSocket},
    os::{
        fd::AsFd as _,
        unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, chown, fchown},
    },
    path::{Path, PathBuf},
    task::Context,
    time::Duration,
};

use nix::unistd;
use rustix::{
    fs::{FallocateFlags, Mode, OFlags},
    process::{self, Resource, Rlimit},
    time::{ClockId, clock_gettime},
};
use socket2::{Domain, Socket, Type};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The environment variable with the directory of the user.
pub const HOME_VARIABLE: &str = "HOME";

/// True if a listener needs `SO_REUSEADDR` to get its port again soon after a restart.
pub const NEEDS_REUSE_ADDRESS: bool = true;

/// The offset of the byte to lock in place of a whole file, if a lock also keeps readers out.
pub const LOCK_OFFSET: Option<u64> = None;

/// Binds the port of a multicast group, which other programs can use too.
pub fn bind_multicast(mut group: SocketAddrV4) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(true)?;
    // With the address of the group, the socket takes no unicast packets away from those programs.
    // But only Linux can send from such a socket.
    if !cfg!(target_os = "linux") {
        group.set_ip(Ipv4Addr::UNSPECIFIED);
    }
    socket.bind(&group.into())?;
    Ok(socket.into())
}

/// Syncs the entries of a directory, so that a power failure does not lose a new name.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Opens a file with the least access that a sync needs.
pub fn open_for_sync(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Waits until the drive has the written bytes. They may be only in its cache, and not durable.
pub fn send_to_drive(file: &File) -> io::Result<()> {
    if cfg!(target_os = "macos") {
        Ok(rustix::fs::fsync(file)?)
    } else {
        file.sync_data()
    }
}

/// Returns the free and the total bytes of the file system of `directory`.
pub fn disk_space(directory: &Path) -> io::Result<(u64, u64)> {
    let disk = rustix::fs::statvfs(directory)?;
    let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
    Ok((bytes(disk.f_bavail), bytes(disk.f_blocks)))
}

/// Returns the disk space of a file. For a sparse file, that is less than its length.
#[must_use]
pub fn allocated_bytes(file: &Metadata) -> u64 {
    const BLOCK_BYTES: u64 = 512;
    file.blocks() * BLOCK_BYTES
}

/// Gives an empty file this length, and the disk space for it.
pub fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    rustix::fs::fallocate(file, FallocateFlags::empty(), 0, bytes).map_err(io::Error::from)
}

/// Returns the number by which the file system knows a file. A copy has another number.
pub fn file_id(path: &Path) -> io::Result<u64> {
    Ok(path.metadata()?.ino())
}

/// Waits for the lock of a file that its holder replaces by renaming. Everybody can still read the
/// file. The lock ends when the result is dropped.
pub fn lock_for_replacement(path: &Path) -> io::Result<File> {
    loop {
        let file = File::options().write(true).open(path)?;
        file.lock()?;
        // The previous holder of the lock may have replaced the file.
        if file.metadata()?.ino() == file_id(path)? {
            return Ok(file);
        }
    }
}

/// Creates a directory and its parents if they do not exist. Only the owner has access.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).recursive(true).create(path)
}

/// Creates and opens a file that must not exist yet. Only the owner has access.
pub fn create_private_file(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.read(true).write(true).create_new(true);
    options.mode(0o600).open(path)
}

/// Keeps other users out of all files that this process creates from now on.
pub fn make_new_files_private() {
    process::umask(Mode::RWXG | Mode::RWXO);
}

/// Gives `copy` the owner and the mode of `original`.
pub fn copy_permissions(original: &Metadata, copy: &File) -> io::Result<()> {
    let current = copy.metadata()?;
    // A sandbox may forbid this system call, so the usual case avoids it.
    if (current.uid(), current.gid()) != (original.uid(), original.gid()) {
        fchown(copy, Some(original.uid()), Some(original.gid()))?;
    }
    copy.set_permissions(original.permissions())
}

/// Under root, gives `path` to the owner of `model`, unless that is root.
pub fn give_to_owner(path: &Path, model: &Metadata) -> io::Result<()> {
    if process::geteuid().is_root() && model.uid() != 0 {
        chown(path, Some(model.uid()), Some(model.gid()))?;
    }
    Ok(())
}

/// Returns true if every user of the machine can open the file.
#[must_use]
pub fn is_public(file: &Metadata) -> bool {
    file.mode() & 0o007 != 0
}

/// Returns true if another user has put `entry` into a public directory such as `/tmp`, or, under
/// root, into any directory. It could lead our data to that user, or into one of our other files.
#[must_use]
pub fn is_planted(entry: &Metadata, directory: &Metadata) -> bool {
    let user = process::geteuid();
    let is_in_public = directory.mode() & 0o002 != 0 && entry.uid() != directory.uid();
    entry.uid() != user.as_raw() && (is_in_public || user.is_root())
}

/// Opens a file for reading. Fails if it is a symbolic link.
pub fn open_no_follow(path: &Path) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(rustix::fs::open(path, flags, Mode::empty())?.into())
}

/// Returns standard output without its buffer.
pub fn stdout() -> io::Result<File> {
    Ok(io::stdout().as_fd().try_clone_to_owned()?.into())
}

/// Returns true if `path` is a name of standard output, such as `/dev/stdout`.
pub fn is_stdout(path: &Path) -> io::Result<bool> {
    let identity = |file: Metadata| (file.dev(), file.ino());
    // On macOS, the entries of `/dev/fd` have a device number of their own.
    Ok(matches!(path.to_str(), Some("/dev/stdout" | "/dev/fd/1"))
        || identity(path.metadata()?) == identity(stdout()?.metadata()?))
}

/// Returns the name of this machine, or an empty text.
#[must_use]
pub fn host_name() -> String {
    #[cfg(target_os = "linux")]
    let name = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    #[cfg(not(target_os = "linux"))]
    let name = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned();
    name.trim().to_owned()
}

/// Reads a monotonic clock that all processes share. Unlike `Instant`, it goes on while the machine
/// is suspended.
#[must_use]
pub fn uptime() -> Duration {
    #[cfg(target_os = "linux")]
    let clock = ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let clock = ClockId::Monotonic;
    Duration::try_from(clock_gettime(clock)).unwrap_or_default()
}

/// Raises the limit on open files as far as the system allows. Returns it, if there is one.
#[must_use]
pub fn raise_open_files_limit() -> Option<u64> {
    // macOS begins with 256, and reports no maximum although it has one.
    const MACOS_OPEN_MAX: u64 = 10_240;
    let Rlimit { current, maximum } = process::getrlimit(Resource::Nofile);
    let current = maximum.or(current.max(Some(MACOS_OPEN_MAX)));
    if let Err(error) = process::setrlimit(Resource::Nofile, Rlimit { current, maximum }) {
        tracing::debug!(%error, "cannot raise the limit on open files");
    }
    process::getrlimit(Resource::Nofile).current
}

/// Runs `main` with the usual stack of a main thread: 8 MiB.
pub fn with_main_stack<T: Send + 'static>(main: fn() -> T) -> io::Result<T> {
    Ok(main())
}

/// Under root, becomes the first other user who owns a part of `path`. Root must not use such a
/// path, because that user can replace the rest by a link at any moment.
///
/// Returns that part. Fails if `path` itself belongs to somebody else than that user.
pub fn switch_to_owner(path: &Path) -> io::Result<Option<PathBuf>> {
    if !process::geteuid().is_root() {
        return Ok(None);
    }
    // A relative path depends on the current directory, but not on its parents.
    let Some((part, owner)) = first_foreign_part(&Path::new(".").join(path))? else {
        return Ok(None);
    };
    if path.metadata().is_ok_and(|last| last.uid() != owner.uid()) {
        return Err(io::Error::other(format!(
            "another user owns '{}', and can redirect this path; if you mean {}, change into that \
             directory, and name it '.'",
            part.display(),
            path.canonicalize()?.display()
        )));
    }
    // The group of the directory may be that of root.
    let user = unistd::User::from_uid(owner.uid().into()).ok().flatten();
    #[cfg(target_os = "linux")]
    unistd::setgroups(&[])?;
    unistd::setgid(user.map_or(owner.gid().into(), |user| user.gid))?;
    unistd::setuid(owner.uid().into())?;
    Ok(Some(part))
}

/// Returns the first part of `path` that does not belong to root, with its metadata. It follows the
/// links of root.
fn first_foreign_part(path: &Path) -> io::Result<Option<(PathBuf, Metadata)>> {
    // In a user namespace, as after `unshare -r`, the machine's root can have another id.
    let roots = [0, Path::new("/").metadata()?.uid()];
    let mut directory = PathBuf::new();
    for component in path {
        let part = directory.join(component);
        let entry = match part.symlink_metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => break,
            entry => entry?,
        };
        if !roots.contains(&entry.uid()) {
            return Ok(Some((part, entry)));
        }
        if entry.is_symlink() {
            // This fails for a circle of links.
            part.try_exists()?;
            if let Some(found) = first_foreign_part(&directory.join(part.read_link()?))? {
                return Ok(Some(found));
            }
        }
        directory = part;
    }
    Ok(None)
}

/// The signals that stop the process. They stay caught as long as the process runs.
#[derive(Debug)]
pub struct StopSignals(Vec<Signal>);

impl StopSignals {
    /// Starts to catch SIGTERM and SIGINT.
    pub fn catch() -> io::Result<Self> {
        let terminate = signal(SignalKind::terminate())?;
        Ok(Self(vec![terminate, signal(SignalKind::interrupt())?]))
    }

    /// Also catches SIGQUIT and SIGHUP. Windows has no such function.
    pub fn catch_all() -> io::Result<Self> {
        let mut signals = Self::catch()?;
        signals.0.push(signal(SignalKind::quit())?);
        if !is_hangup_ignored() {
            signals.0.push(signal(SignalKind::hangup())?);
        }
        Ok(signals)
    }

    /// Takes a signal that has arrived. Without one, it returns false and wakes the task later.
    pub fn take(&mut self, context: &mut Context<'_>) -> bool {
        let mut signals = self.0.iter_mut();
        signals.any(|signal| signal.poll_recv(context).is_ready())
    }
}

/// Returns true under `nohup`. Only Linux shows it.
fn is_hangup_ignored() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & 1 == 1)
}
