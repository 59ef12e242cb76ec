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
  private(set) var contents: Contents
  let more: Bool
  var cut: CutStatus?

  /// Converts the deadlines from the partition's elapsed time to the client's clock, so that they
  /// stay correct while the records wait in a scan's read-ahead.
  mutating func convertDeadlines(at now: Instant) {
    guard let elapsed: UInt64 = cut?.elapsedMilliseconds,
      case .records(var records, let receipt) = contents
    else { return }
    for at in records.indices {
      let deadline: ExpiryDeadline = records[at].record.deadline
      guard deadline != 0, !deadline.isAbsolute else { continue }
      records[at].record.deadline = ExpiryDeadline(
        milliseconds: max(1, deadline.remainingMilliseconds(at: elapsed)),
        after: (now - .zero).milliseconds)
    }
    contents = .records(records, receipt)
  }

  func failure(of peer: String) -> Failure {
    Failure(
      .internal, .none, notStarted: true,
      "\(peer) returned out-of-order keys in a scan of partition \(partition)")
  }
}

extension ReceivedPage {
  init(_ page: GroupPage) {
    self.init(
      partition: Int(page.receipt.group.rawValue) - 1,
      contents: .records(page.records, page.receipt),
      more: page.more, cut: page.cut)
  }
}
