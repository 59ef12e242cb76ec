internal import KVCoordination

/// The changes of a key or a key range in a history keyspace, each once and in the order of their
/// revisions. It can start at any retained revision, and otherwise behaves like a `Watch`.
public struct HistoryWatch: AsyncSequence, Sendable {
  /// The position of a watch after an event, even among the changes of one revision. Store its
  /// `description`, and restore it with `init(_:)`.
  public struct Token: Hashable, Sendable, LosslessStringConvertible {
    let cursor: HistoryCursor

    init(cursor: HistoryCursor) { self.cursor = cursor }

    /// Restores a token, or returns `nil` if `text` is not the `description` of one.
    public init?(_ text: String) {
      guard let cursor = HistoryCursor(text: text) else { return nil }
      self.cursor = cursor
    }

    /// The token as text.
    public var description: String { cursor.text }
  }

  /// Where a watch starts.
  public enum Start: Hashable, Sendable {
    /// With the first change after the call.
    case now
    /// With the changes of this revision, which may be in the future. 0 means `now`.
    case revision(Int64)
    /// After the event that had this token.
    case after(Token)
  }

  /// A change, or the progress of an idle watch.
  public struct Event: Hashable, Sendable {
    /// `nil` if only other keys have changed. Storing the token then keeps it above the floor.
    public var change: HistoryChange?
    /// The position from which another watch can continue after this event.
    public var token: Token
  }

  /// The position before the first event.
  public let startToken: Token
  let owner: MachineOwner<HistoryWatcher>

  /// Creates the iterator, which never returns `nil`. It throws `outOfRange` if the next changes
  /// were compacted, `notFound` if the keyspace was dropped, `permissionDenied`, or `cancelled`.
  public func makeAsyncIterator() -> HistorySequence<Event>.Iterator { events.makeAsyncIterator() }

  private var events: HistorySequence<Event> {
    HistorySequence<Event> { () async throws(KVError) in
      let items: [HistoryWatcher.Item] = try await owner.next { watcher in
        let items = watcher.take()
        return items.isEmpty ? watcher.error.map { .failure($0) } : .success(items)
      }
      let page = items.map { item in
        Event(change: item.event.map { HistoryChange($0) }, token: Token(cursor: item.cursor))
      }
      return (page, self.events)
    }
  }
}
