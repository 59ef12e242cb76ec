package import KVBase

/// Writes the node's internal events to the `--events` file as JSON lines, for the test harness and
/// for debugging. Each line has the fields `time_ms`, `node` and `event`, followed by the event's
/// own fields.
package final class EventsFile {
  private var file: LineFile
  private let node: NodeID

  package init(path: String, node: NodeID) throws(StorageError) {
    file = try LineFile(path: path, name: "events file")
    self.node = node
  }

  init(_ handle: consuming FileHandle, node: NodeID) {
    file = LineFile(handle)
    self.node = node
  }

  /// Opens the path again, after a log rotation. Keeps the previous file if that fails.
  package func reopen() throws(StorageError) { try file.reopen() }

  package func append(_ event: NodeEvent, wallMilliseconds: UInt64) {
    var line = "{\"time_ms\":\(wallMilliseconds),\"node\":\(node.rawValue),"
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
    // A full disk must not stop the node, so a failed write only loses this line.
    try? file.append(line + "}")
  }
}
