/// One operation of a recorded history. Jepsen-lite/docs/histories.md describes the format.
///
/// An operation with an unknown outcome may take effect once at any time after its start, or never.
/// Intervals are closed: if one operation ends at the instant another starts, the two are
/// concurrent.
package struct HistoryOperation: Hashable, Sendable {
  package enum Kind: String, Sendable, CaseIterable {
    /// `value` is the value read, or `nil` if the key was absent. A read of a list or a set returns
    /// a `.list`. A read of a bank returns a `.map` of balances.
    case read
    /// `value` is the value written.
    case write
    /// Compare-and-set: `value` replaces `expected`. In both fields, `nil` means that the key is
    /// absent.
    case cas
    /// For a set, `value` is the element removed. In a mergeable set or counter, `result` is 1 if
    /// the delete found its target, and otherwise 0.
    case delete
    /// For a counter, `value` is the number added and `result` is the sum returned. For a set,
    /// `value` is the element added.
    case add
    /// `value` is the element appended to the list.
    case append
    /// A bank transfer or a workflow (saga).
    ///
    /// For a bank, `value` has the fields `from`, `to` and `amount`. For a workflow, `key` is the
    /// workflow ID, `value` lists the amount added to each counter and the records created, and
    /// `result` is the workflow's final state.
    case transfer
    /// `value` is the sorted list of keys found under the prefix `key`.
    case scan
    /// `value` is the generated ID.
    case generate
    /// The process acquires the lock `key`. `result` is the fencing token.
    case acquire
    case release
    /// A transaction. `value` holds its `microOperations` or `registerSteps`, and `key` is unused.
    case txn
    /// `value` is the job added to the queue `key`, or the ID of a checkout that is started.
    case push
    /// `value` is the job taken from the queue `key`, or `nil` if the queue was empty.
    case pop
  }

  package enum Outcome: Hashable, Sendable {
    case ok
    /// A `cas` found a value other than `expected`, which counts as an observation of the register.
    /// For an `acquire`, the lock was already held.
    case mismatch
    /// The system rejected the operation, so it did not take effect.
    case refused(String)
    case unknown
  }

  /// The lines of an operation's first and last event.
  package struct Lines: Hashable, Sendable {
    var first: UInt32
    var last: UInt32
  }

  package var process: Int
  package var kind: Kind
  package var key: String
  package var value: HistoryValue?
  package var expected: HistoryValue?
  package var result: HistoryValue?
  package var startNanoseconds: UInt64
  /// `nil` if no end was recorded, which is usual for an unknown outcome.
  package var endNanoseconds: UInt64?
  package var outcome: Outcome
  /// The node that served the request, if the client reported it. The linearizability checks ignore
  /// `node`, `index` and `served`.
  package var node: UInt32?
  /// The version or log index in the response. For a given key, a higher number is newer.
  package var index: UInt64?
  /// How the request was served, in the system's own terms, such as `commit` or `lease`.
  package var served: String?
  /// Set if the history's file has no times. The start and the end then only order the events, and
  /// reports cite these lines instead.
  package var lines: Lines?

  package init(
    process: Int, kind: Kind, key: String, value: HistoryValue? = nil,
    expected: HistoryValue? = nil, result: HistoryValue? = nil, startNanoseconds: UInt64,
    endNanoseconds: UInt64?, outcome: Outcome
  ) {
    self.process = process
    self.kind = kind
    self.key = key
    self.value = value
    self.expected = expected
    self.result = result
    self.startNanoseconds = startNanoseconds
    self.endNanoseconds = endNanoseconds
    self.outcome = outcome
  }
}
