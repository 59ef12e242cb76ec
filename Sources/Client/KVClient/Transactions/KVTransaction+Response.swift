internal import KVBase
package import KVCommand
internal import KVLoop

extension KVTransaction {
  /// The result of a transaction that has run one of its branches.
  public struct Response: Hashable, Sendable {
    /// Whether all comparisons held, so that the `then` operations ran.
    public var succeeded: Bool
    /// The version of every record that the transaction wrote. For a read-only transaction, the
    /// version of the state that it read. It is 0 across partitions, which have no common
    /// version. Use `OperationResult.version` there.
    public var version: UInt64
    /// One result for each operation of the branch that ran, or `nil` if the results are no longer
    /// available. That happens only if the first response was lost and the results were too large
    /// to keep for the retry. The transaction has still taken effect, exactly once.
    public var results: [OperationResult]?
    /// Details of how the transaction was served.
    public var receipt: Receipt

    /// Creates a response, for example in a test double.
    public init(
      succeeded: Bool, version: UInt64, results: [OperationResult]?, receipt: Receipt = Receipt()
    ) {
      self.succeeded = succeeded
      self.version = version
      self.results = results
      self.receipt = receipt
    }
  }

  /// The result of one operation. The properties that belong to other operations are empty.
  public struct OperationResult: Hashable, Sendable {
    /// For `get`, the value, or `nil` if the key does not exist.
    public var value: Value?
    /// For `get`, when the record expires, or `nil` if the key does not exist.
    public var timeToLive: Client.TimeToLive?
    /// For `range`, the records.
    public var entries: [Entry] = []
    /// For `range`, whether the range has further records.
    public var hasMore = false
    /// The number of records that were deleted, or whose lifetime was set.
    public var count = 0
    /// For `add`, the new value of the counter.
    public var sum: Int64?
    /// For `append`, the new length of the value, in bytes.
    public var length: Int?
    /// For `put`, `delete`, `add` and `append`, the version of the write. Across partitions, it is
    /// `nil` if a lost message or a change of leader has hidden it. The write still took effect.
    public var version: UInt64?

    /// Creates an empty result, for example in a test double.
    public init() {}

    init(_ result: KVCommand.OperationResult, elapsedMilliseconds: UInt64) {
      version = result.writtenVersion?.rawValue
      switch result {
      case .record(let record):
        value = record.map { Value($0) }
        timeToLive = record.map { Client.TimeToLive($0, elapsedMilliseconds: elapsedMilliseconds) }
      case .page(let records, let more):
        entries = records.map { Entry($0) }
        hasMore = more
      case .count(let found): count = Int(found)
      case .mutated(.deleted(let existed, _)): count = existed ? 1 : 0
      case .mutated(.added(let value, _)): sum = value
      case .mutated(.appended(let bytes, _)): length = Int(bytes)
      case .mutated, .lease: break
      }
    }
  }
}

extension Client {
  /// When a record expires.
  public enum TimeToLive: Hashable, Sendable {
    /// The record does not expire.
    case permanent
    /// The record expires after this time.
    case remaining(Duration)
    /// The record is deleted when its lease ends.
    case leased

    package init(_ record: Record, elapsedMilliseconds: UInt64) {
      if record.lease != 0 {
        self = .leased
      } else if record.deadline == 0 {
        self = .permanent
      } else if let absolute: UInt64 = record.deadline.wallMilliseconds {
        self.init(deadline: absolute, now: SystemClock.wallMilliseconds())
      } else {
        self.init(deadline: record.deadline.rawValue, now: elapsedMilliseconds)
      }
    }

    init(deadline: UInt64, now: UInt64) {
      self = .remaining(.milliseconds(deadline - min(deadline, now)))
    }
  }
}
