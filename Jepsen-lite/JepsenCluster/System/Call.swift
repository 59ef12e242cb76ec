internal import JepsenHistory

/// An operation that a workload issues to the system under test. The operations form a minimal
/// key-value API with text values.
package enum Call: Hashable, Sendable {
  case read(key: String, Level)
  case write(key: String, value: String)
  /// Sets the value to `new` if it equals `expected`. A `nil` `expected` requires the key to be
  /// absent.
  case compareAndSet(key: String, expected: String?, new: String)
  /// Replaces the record that an earlier read returned with `new`. If another write has changed the
  /// record since that read, the result depends on the system. It may reject this call, keep the
  /// other write as a sibling, or lose the other write.
  case replace(key: String, Seen, new: String)
  case delete(key: String)
  /// Deletes the record if it still has the version from an earlier response.
  case deleteVersion(key: String, version: UInt64)
  case add(key: String, delta: Int64)
  /// Adds a member to a set that the system itself merges. A `read` returns all its members.
  case insert(key: String, member: String)
  case remove(key: String, member: String)
  /// Returns all keys with the prefix and their values, in key order.
  case scan(prefix: String)
  /// Runs a multi-record workflow (a saga in kvstore) and returns when it has ended. The result's
  /// value is a `WorkflowEnd`.
  case run(Workflow)
  /// Adds a value to a queue.
  case push(key: String, value: String)
  /// Takes the oldest value of a queue. With `blockSeconds`, it waits that long for one.
  case pop(key: String, blockSeconds: Double?)

  /// The version and causal context of a record, as returned by a read.
  package struct Seen: Hashable, Sendable {
    /// The version that the read returned. In a cp keyspace, 0 means that there was no record.
    package var version: UInt64
    /// The causal context that the read returned; see `CallResult.context`.
    package var context: [UInt8]

    package init(version: UInt64, context: [UInt8] = []) {
      self.version = version
      self.context = context
    }
  }

  package enum Level: Hashable, Sendable {
    case linearizable
    /// Requests a result that is not older than what this client's earlier calls returned.
    case session
    /// The local data of any replica, however old.
    case stale
    /// The local data of a replica that has every write older than this duration. `KVAPClient`
    /// ignores the duration.
    case staleWithin(Duration)
  }
}

/// The result of a `Call`.
package struct CallResult: Hashable, Sendable {
  package enum Outcome: Hashable, Sendable {
    case done
    /// The call's condition was false when the call was executed.
    case mismatch
    /// The call did not take effect and never will.
    case refused(String)
    /// The call may have taken effect, or may still take effect later.
    case unknown(String)
    /// The system does not support this call.
    case unsupported
  }

  package var outcome: Outcome
  /// For `read` and `pop`: the value, or `nil` if there is none. For `run`: the `WorkflowEnd`.
  package var value: String?
  /// For `read`: additional values from concurrent writes, or the members of a set.
  package var siblings: [String] = []
  /// For `read`: the causal context that a write must pass to supersede the returned values. Empty
  /// if the system has no such context.
  package var context: [UInt8] = []
  /// The record's version after a read or write; higher is newer. 0 if none is reported. An ap read
  /// reports a timestamp even for an absent key.
  package var version: UInt64 = 0
  /// For `add`: the new value of the counter.
  package var sum: Int64?
  /// For `delete` and `remove`: whether it found its target, if the system reports that.
  package var existed: Bool?
  /// For `scan`: the records found.
  package var entries: [Entry] = []
  /// The node that served the call, if the response identifies it.
  package var node: UInt32?
  /// How the call was served, in the system's own terms, such as `commit`, `read-index` or `lease`.
  package var served: String?

  package struct Entry: Hashable, Sendable {
    package var key: String
    package var value: String

    package init(key: String, value: String) {
      self.key = key
      self.value = value
    }
  }

  package init(_ outcome: Outcome) { self.outcome = outcome }

  /// The reason why the call was refused or has an unknown outcome, or `nil` if it was executed.
  package var failure: String? {
    switch outcome {
    case .done, .mismatch: nil
    case .refused(let why), .unknown(let why): why
    case .unsupported: "the system does not support this call"
    }
  }

  /// All values that were read, with the newest last.
  package var values: [String] { siblings + (value.map { [$0] } ?? []) }
  package var seen: Call.Seen { Call.Seen(version: version, context: context) }
}
