internal import FaultControl
internal import Glibc
internal import KVBase

/// Controls the disk and clock faults of one node and reads the fault library's counters.
///
/// One handle serves all successive processes of a node. Settings persist across restarts until
/// they are changed. The undo journal also persists, because a killed process leaves its unsynced
/// data in the page cache.
///
/// The library is loaded through `LD_PRELOAD`, so it only affects programs that make system calls
/// through libc. It has no effect on a statically linked program such as etcd, which is built with
/// Go. See `FaultLibrary.incompatibility(with:)`.
package final class FaultHandle: Sendable {
  /// The directory tree whose files the library tracks.
  package let root: String
  /// Path of the fault library.
  package let library: String
  private let libraryFile: OpenFile
  let control: ControlFile
  let undo: String
  private let journal: MemoryFile
  /// Held while several related settings in the shared control file are updated together.
  let changes = Locked(())

  /// Creates the undo directory and, if it is missing, the root. The handle must outlive the node's
  /// processes because it owns the memory that they share with the harness.
  ///
  /// - Parameter folder: Directory in which removed files are saved. It must be on the same file
  ///   system as the root, but outside the root. It is created if missing.
  /// - Parameter root: The node's data directory.
  /// - Parameter library: See `FaultLibrary.find()`.
  /// - Parameter journalBytes: Capacity of the journal that is used to undo non-durable changes.
  package init(
    folder: String, root: String, library: String, journalBytes: Int = 64 << 20
  ) throws(FaultError) {
    guard unsafe access(library, R_OK) == 0 else { throw .system("read the library \(library)") }
    try Folder.make(folder)
    try Folder.make(root)
    let folder = try Folder.absolute(folder)
    self.root = try Folder.absolute(root)
    self.library = try Folder.absolute(library)
    libraryFile = try OpenFile(library, O_RDONLY)
    undo = folder + "/undo"
    try Folder.empty(undo)
    control = try ControlFile(journalLimit: journalBytes)
    journal = try MemoryFile("faults-journal")
    guard unsafe symlink(journal.path, undo + "/journal") == 0 else {
      throw .system("create \(undo)/journal")
    }
  }

  /// Environment variables that put a process under the control of this handle.
  package var environment: [String: String] {
    // The loader splits LD_PRELOAD at spaces and colons, expands `$`, and supports no escapes.
    let preload = library.contains(where: " :$".contains) ? libraryFile.descriptorPath : library
    return [
      "LD_PRELOAD": preload, "JEPSEN_FAULTS_CONTROL": control.path, "JEPSEN_FAULTS_ROOT": root,
      "JEPSEN_FAULTS_UNDO": undo,
    ]
  }

  /// PID of the running process that has loaded the library, or `nil` if there is none. That
  /// process holds a lock on the control file, which the kernel releases when the process exits.
  package var process: Int32? {
    let descriptor = unsafe open(control.path, O_RDWR | O_CLOEXEC)
    guard descriptor >= 0 else { return nil }
    defer { _ = close(descriptor) }
    var lock = flock()
    lock.l_type = Int16(F_WRLCK)
    guard unsafe fcntl(descriptor, F_GETLK, &lock) == 0, lock.l_type != Int16(F_UNLCK) else {
      return nil
    }
    return lock.l_pid
  }

  /// Whether a running process has loaded the library. Without it, disk and clock faults have no
  /// effect.
  package var isLoaded: Bool { process != nil }

  /// The library's counters since this handle was created. The difference between two readings
  /// shows whether a fault took effect in between.
  package var counters: FaultCounters { FaultCounters(control) }

  /// For tests: separately counts the file operations of one thread, given its kernel thread ID.
  package func watch(thread: Int32) { control[FAULT_WATCHED_THREAD] = UInt64(thread) }

  /// Ends all faults. The monotonic clocks return to their normal rate but keep their accumulated
  /// offset, because they must never go backward while a process is running.
  package func heal() {
    healDisk()
    healClocks()
  }
}
