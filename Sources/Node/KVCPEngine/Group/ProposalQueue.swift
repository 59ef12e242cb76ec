internal import KVBase
internal import KVNodeContract
internal import KVState
internal import KVWire

/// The commands that this replica proposed as leader and has not applied yet, in index order. The
/// queue is emptied when leadership is lost. The entry applied at a queued index is therefore the
/// queued command, and not another leader's entry.
struct ProposalQueue: Sendable {
  private struct Pending: Sendable {
    var index: LogIndex
    /// `nil` if the node itself proposed the command.
    var caller: Caller?
  }

  private var pending = RingQueue<Pending>(limit: Limits.pendingProposals)

  var isEmpty: Bool { pending.isEmpty }
  var isFull: Bool { pending.isFull }
  var count: Int { pending.count }

  mutating func append(_ index: LogIndex, caller: Caller?) {
    pending.append(Pending(index: index, caller: caller))
  }

  /// Replies to the callers of the applied commands. All replies use `receipt`, each with its own
  /// index.
  mutating func replyToApplied(
    _ result: ApplyResult, from firstIndex: LogIndex, receipt: Receipt,
    into outputs: inout NodeOutputs
  ) {
    var receipt = receipt
    while let first = pending.first, first.index <= result.index {
      _ = pending.popFirst()
      guard let caller = first.caller else { continue }
      precondition(
        first.index >= firstIndex,
        "a pending proposal was skipped: its index \(first.index) is before the applied batch, "
          + "which starts at index \(firstIndex)")
      receipt.index = first.index
      outputs.reply(caller, .applied(result.results[first.index - firstIndex], receipt))
    }
  }

  /// Fails all pending proposals. They may still take effect, but this node no longer controls
  /// that.
  mutating func failAll(_ failure: Failure, into outputs: inout NodeOutputs) {
    while let first = pending.popFirst() {
      if let caller = first.caller { outputs.fail(caller, failure) }
    }
  }
}
