internal import KVBase
internal import KVCommand
internal import KVWire

/// One partition's response to a scan request, or to a multi-get in a cut.
struct ReceivedPage: Sendable {
  enum Contents: Sendable {
    case records([ScannedRecord], Receipt)
    /// A page from an ap keyspace.
    case keys([FoundKey])
  }

  let partition: Int
  let contents: Contents
  let more: Bool
  var cut: CutStatus?

  func failure(of peer: String) -> Failure {
    Failure(
      .internal, .none, notStarted: true,
      "\(peer) returned out-of-order keys in a scan of partition \(partition)")
  }
}

extension ReceivedPage {
  /// Makes the deadlines of different partitions refer to the same elapsed time, which is 0.
  init(_ page: GroupPage) {
    var records = page.records
    if let elapsed = page.cut?.elapsedMilliseconds {
      for at in records.indices {
        let deadline = records[at].record.deadline
        guard deadline != 0, !deadline.isAbsolute else { continue }
        let remaining = deadline.remainingMilliseconds(at: elapsed)
        records[at].record.deadline = ExpiryDeadline(max(1, remaining))
      }
    }
    self.init(
      partition: Int(page.receipt.group.rawValue) - 1, contents: .records(records, page.receipt),
      more: page.more, cut: page.cut)
  }
}
