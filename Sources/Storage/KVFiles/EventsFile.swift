internal import Glibc
package import KVBase

/// Writes the node's internal events to the `--events` file as JSON lines, for the test harness and
/// for debugging. Each line has the fields `time_ms`, `node` and `event`, followed by the event's
/// own fields.
package final class EventsFile {
  private var handle: FileHandle
  /// `nil` if the file was given as a descriptor, so that it cannot be reopened.
  private let path: String?
  private let node: NodeID
  private var line = ""
  /// Whether the last line was only partially written.
  private var isLastLinePartial = false

  package convenience init(path: String, node: NodeID) throws(StorageError) {
    self.init(try Self.open(path), path: path, node: node)
  }

  init(_ handle: consuming FileHandle, path: String? = nil, node: NodeID) {
    self.handle = handle
    self.path = path
    self.node = node
  }

  private static func open(_ path: String) throws(StorageError) -> FileHandle {
    let opened = unsafe Glibc.open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o644)
    guard opened >= 0 else { throw systemError("cannot open events file \(path)") }
    return FileHandle(opened)
  }

  /// Opens the path again, after a log rotation. Keeps the previous file if that fails.
  package func reopen() throws(StorageError) {
    guard let path else { return }
    handle = try Self.open(path)
    isLastLinePartial = false
  }

  package func append(_ event: NodeEvent, wallMilliseconds: UInt64) {
    // Terminate a partially written line, so that this event starts on a new line.
    line = isLastLinePartial ? "\n" : ""
    line += "{\"time_ms\":\(wallMilliseconds),\"node\":\(node.rawValue),"
    switch event {
    case .role(let group, let role, let term, let leader):
      let leaderText = leader.map { "\($0.node.rawValue)" } ?? "null"
      line +=
        "\"event\":\"role\",\"group\":\(group.rawValue),\"role\":\"\(role)\",\"term\":\(term),"
        + "\"leader\":\(leaderText)"
    case .committed(let group, let index):
      line += "\"event\":\"committed\",\"group\":\(group.rawValue),\"index\":\(index)"
    case .configuration(let group, let index, let configuration):
      let voters = configuration.voters.map { "\($0.node.rawValue)" }.joined(separator: ",")
      line +=
        "\"event\":\"configuration\",\"group\":\(group.rawValue),\"index\":\(index),"
        + "\"voters\":[\(voters)]"
    case .snapshotInstalled(let group, let index, let term):
      line +=
        "\"event\":\"snapshot\",\"group\":\(group.rawValue),\"index\":\(index),\"term\":\(term)"
    case .round(let partition, let keys, let records, let bytes, let milliseconds):
      line +=
        "\"event\":\"round\",\"partition\":\(partition.rawValue),\"keys\":\(keys),"
        + "\"records\":\(records),\"bytes\":\(bytes),\"duration_ms\":\(milliseconds)"
    case .peer(let peer, let connected):
      line += "\"event\":\"peer\",\"peer\":\(peer.rawValue),\"connected\":\(connected)"
    case .connectionRefused(let remote, let text):
      line +=
        "\"event\":\"refused\",\"remote\":\(JSON.quoted(remote)),"
        + "\"text\":\(JSON.quoted(text))"
    case .note(let severity, let text):
      line += "\"event\":\"note\",\"severity\":\"\(severity)\",\"text\":\(JSON.quoted(text))"
    }
    line += "}\n"
    // A full disk must not stop the node, so a failed write only loses this line.
    let count = line.utf8.count
    let written = line.withUTF8 {
      unsafe PosixCalls.write(UnsafeRawBufferPointer($0), to: handle.descriptor).done
    }
    if written > 0 { isLastLinePartial = written < count }
  }
}
