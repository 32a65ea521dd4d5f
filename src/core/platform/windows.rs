//! Windows. `unix.rs` says what each item is for.
//!
//! The store also replaces and deletes files that are open. The standard library can do that on
//! NTFS since Windows 10.

use std::{
    env,
    fs::{self, File, Metadata},
    io::{self, ErrorKind},
    net::{Ipv4Addr, SocketAddrV4, UdpSocket},
    os::windows::{
        fs::{FileExt as _, OpenOptionsExt as _},
        io::AsHandle as _,
        process::CommandExt as _,
    },
    panic,
    path::{self, Path, PathBuf},
    process::Command,
    sync::LazyLock,
    task::Context,
    thread,
    time::{Duration, Instant},
};

use socket2::{Domain, Socket, Type};
use tokio::signal::windows::{self as console, CtrlBreak, CtrlC, CtrlClose, CtrlShutdown};

/// Only some shells set `HOME`, and a node must find its data from each of them.
pub const HOME_VARIABLE: &str = "USERPROFILE";

/// The option would let two processes listen on one port.
pub const NEEDS_REUSE_ADDRESS: bool = false;

/// A socket cannot have the address of the group, and one option shares the port.
pub fn bind_multicast(group: SocketAddrV4) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, group.port()).into())?;
    Ok(socket.into())
}

/// Even our own process could not read locked bytes after it opens the file again. This byte is
/// beyond the end of every file, and before those that redb reserves.
pub const LOCK_OFFSET: Option<u64> = Some(1 << 60);

/// Reads and writes at an offset. Unlike on Unix, both move the cursor of the file.
pub trait FileExt {
    /// Fills `out`, or fails at the end of the file.
    fn read_exact_at(&self, out: &mut [u8], offset: u64) -> io::Result<()>;
    /// Writes all of `data`.
    fn write_all_at(&self, data: &[u8], offset: u64) -> io::Result<()>;
}

impl FileExt for File {
    fn read_exact_at(&self, out: &mut [u8], offset: u64) -> io::Result<()> {
        let mut count = 0;
        while count < out.len() {
            match self.seek_read(&mut out[count..], offset + count as u64)? {
                0 => return Err(ErrorKind::UnexpectedEof.into()),
                bytes => count += bytes,
            }
        }
        Ok(())
    }

    fn write_all_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        let mut count = 0;
        while count < data.len() {
            match self.seek_write(&data[count..], offset + count as u64)? {
                0 => return Err(ErrorKind::WriteZero.into()),
                bytes => count += bytes,
            }
        }
        Ok(())
    }
}

/// Windows does not promise that a directory can be synced, so a refusal is no error.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;
    let mut options = File::options();
    options.write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS);
    if let Err(error) = options.open(path).and_then(|file| file.sync_all()) {
        tracing::debug!(%error, "cannot sync {}", path.display());
    }
    Ok(())
}

/// A sync needs write access.
pub fn open_for_sync(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).open(path)
}

/// This is a full sync.
pub fn send_to_drive(file: &File) -> io::Result<()> {
    file.sync_data()
}

/// The free bytes respect the quota of the user.
pub fn disk_space(directory: &Path) -> io::Result<(u64, u64)> {
    let disk = fs4::statvfs(path::absolute(directory)?)?;
    Ok((disk.available_space(), disk.total_space()))
}

/// Our files are not sparse here.
#[must_use]
pub fn allocated_bytes(file: &Metadata) -> u64 {
    file.len()
}

/// A file gets its space together with its length.
pub fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    file.set_len(bytes)
}

/// NTFS keeps the index of a file until the file is deleted.
pub fn file_id(path: &Path) -> io::Result<u64> {
    Ok(winapi_util::file::information(File::open(path)?)?.file_index())
}

/// Locks an empty file next to `path`, because nobody could read a locked file.
pub fn lock_for_replacement(path: &Path) -> io::Result<File> {
    let mut path = path.as_os_str().to_owned();
    path.push(".lock");
    let file = File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)?;
    file.lock()?;
    Ok(file)
}

/// Everything in a new directory inherits its access list.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    if path.as_os_str().is_empty() || path.is_dir() {
        return Ok(());
    }
    fs::create_dir_all(path)?;
    restrict_access(path, "(OI)(CI)F")
}

/// The file gets its access list while it is still empty.
pub fn create_private_file(path: &Path) -> io::Result<File> {
    let file = File::create_new(path)?;
    restrict_access(path, "F")?;
    Ok(file)
}

/// Gives `rights` only to this user, the owner, the system and the administrators. In an elevated
/// shell, the owner is not the user. The system calls for this would need unsafe code.
fn restrict_access(path: &Path, rights: &str) -> io::Result<()> {
    static USER: LazyLock<Option<String>> = LazyLock::new(user_id);
    let ids = ["S-1-3-4", "S-1-5-18", "S-1-5-32-544"].into_iter();
    let grants = ids
        .chain(USER.as_deref())
        .map(|id| format!("*{id}:{rights}"));
    let output = system_command("icacls.exe")
        .arg(path::absolute(path)?)
        .args(["/inheritance:r", "/grant:r"])
        .args(grants)
        .output();
    // For example, a USB stick has no access lists.
    if !output.is_ok_and(|output| output.status.success()) {
        tracing::warn!("other users may be able to open {}", path.display());
    }
    Ok(())
}

/// Returns the security identifier (SID) of this user.
fn user_id() -> Option<String> {
    let output = system_command("whoami.exe").arg("/user").output().ok()?;
    let text = String::from_utf8_lossy(&output.stdout);
    let id = text
        .split_whitespace()
        .rfind(|word| word.starts_with("S-1-"));
    id.map(str::to_owned)
}

/// Names the whole path, because a search would begin in the directory of our program.
fn system_command(name: &str) -> Command {
    const CREATE_NO_WINDOW: u32 = 0x0800_0000;
    let root = env::var_os("SystemRoot").unwrap_or_else(|| r"C:\Windows".into());
    let mut command = Command::new(Path::new(&root).join("System32").join(name));
    command.creation_flags(CREATE_NO_WINDOW);
    command
}

/// There is no mask. A file inherits the access list of its directory.
pub fn make_new_files_private() {}

/// The copy keeps its own owner and access list.
pub fn copy_permissions(original: &Metadata, copy: &File) -> io::Result<()> {
    copy.set_permissions(original.permissions())
}

/// There is no root.
pub fn give_to_owner(_path: &Path, _model: &Metadata) -> io::Result<()> {
    Ok(())
}

/// The metadata has no access list.
#[must_use]
pub fn is_public(_file: &Metadata) -> bool {
    false
}

/// By default, only administrators can create symbolic links.
#[must_use]
pub fn is_planted(_entry: &Metadata, _directory: &Metadata) -> bool {
    false
}

/// It follows a link, because only administrators can create one.
pub fn open_no_follow(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// The bytes are not converted for a console.
pub fn stdout() -> io::Result<File> {
    Ok(io::stdout().as_handle().try_clone_to_owned()?.into())
}

/// Standard output has no path.
pub fn is_stdout(_path: &Path) -> io::Result<bool> {
    Ok(false)
}

/// This name has at most 15 characters.
#[must_use]
pub fn host_name() -> String {
    env::var("COMPUTERNAME").unwrap_or_default().to_lowercase()
}

/// `Instant` counts the time of a suspension here. Each process begins at zero.
#[must_use]
pub fn uptime() -> Duration {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed()
}

/// There is no such limit.
#[must_use]
pub fn raise_open_files_limit() -> Option<u64> {
    None
}

/// Uses a new thread, because the main thread has only 1 MiB.
pub fn with_main_stack<T: Send + 'static>(main: fn() -> T) -> io::Result<T> {
    let thread = thread::Builder::new().stack_size(8 << 20).spawn(main)?;
    Ok(thread
        .join()
        .unwrap_or_else(|cause| panic::resume_unwind(cause)))
}

/// There is no root.
pub fn switch_to_owner(_path: &Path) -> io::Result<Option<PathBuf>> {
    Ok(None)
}

/// The events of the console. After the last two, Windows ends the process within seconds.
#[derive(Debug)]
pub struct StopSignals(CtrlC, CtrlBreak, CtrlClose, CtrlShutdown);

impl StopSignals {
    /// Starts to catch Ctrl-C, Ctrl-Break, the closing of the window, and a shutdown.
    pub fn catch() -> io::Result<Self> {
        Ok(Self(
            console::ctrl_c()?,
            console::ctrl_break()?,
            console::ctrl_close()?,
            console::ctrl_shutdown()?,
        ))
    }

    /// Takes an event that has arrived.
    pub fn take(&mut self, context: &mut Context<'_>) -> bool {
        self.0.poll_recv(context).is_ready()
            || self.1.poll_recv(context).is_ready()
            || self.2.poll_recv(context).is_ready()
            || self.3.poll_recv(context).is_ready()
    }
}
