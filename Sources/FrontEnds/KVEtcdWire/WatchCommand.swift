package import KVBase
package import KVCommand

/// A request on a stream of the Watch service.
package enum WatchCommand {
  package struct Creation {
    package let range: KeyRange
    /// The first revision to deliver, or 0 for the one after the current revision.
    package let start: Revision
    /// 0 lets the server choose.
    package let id: Int64
    package let notifiesProgress, withPrevious, allowsFragments: Bool
    let omitsPuts, omitsDeletes: Bool

    package func admits(_ event: RevisionEvent) -> Bool {
      event.kind == .put ? !omitsPuts : !omitsDeletes
    }
  }

  case create(Creation)
  /// An invalid creation, which does not end the stream.
  case refuse(reason: String)
  case cancel(Int64)
  case progress

  /// Returns `nil` for a request of an unknown kind, which etcd ignores.
  package init?(_ bytes: Bytes) throws(EtcdError) {
    let choice = try ProtoMessage(bytes)
    if let request = try choice.message(1) {
      self = try Self.creation(request)
    } else if let request = try choice.message(2) {
      self = .cancel(request.integer(1))
    } else if try choice.message(3) != nil {
      self = .progress
    } else {
      return nil
    }
  }

  private static func creation(_ request: ProtoMessage) throws(EtcdError) -> Self {
    let key = request.bytes(1).isEmpty ? "\0" : request.bytes(1)
    let end = request.bytes(2)
    guard request.integer(3) >= 0 else { return .refuse(reason: EtcdError(.compacted).message) }
    guard end.isEmpty || end == "\0" || key < end else {
      return .refuse(reason: "mvcc: watcher range is empty")
    }
    let range = try KeySelector(key, end: end).range
    return .create(
      Creation(
        range: KeyRange(from: range.from.detached(), to: range.to?.detached()),
        start: Revision(request.integer(3)), id: request.integer(7),
        notifiesProgress: request.flag(4),
        withPrevious: request.flag(6), allowsFragments: request.flag(8),
        omitsPuts: request.list(5, contains: 0), omitsDeletes: request.list(5, contains: 1)))
  }
}
