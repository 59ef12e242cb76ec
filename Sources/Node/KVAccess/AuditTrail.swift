package import KVBase
internal import KVCommand
package import KVNodeContract
internal import KVWire

/// Produces the audit records. An administrative action is recorded when its reply is known.
/// Refusals are recorded at once, but at a limited rate, because anyone can cause them.
package struct AuditTrail: Sendable {
  struct Action: Hashable, Sendable {
    let summary: RequestSummary
    let user: String
    let remote: String

    func record(_ outcome: AuditRecord.Outcome, _ reason: String) -> AuditRecord {
      AuditRecord(
        user: user, remote: remote, action: summary.action, target: summary.target, outcome,
        reason: reason)
    }
  }

  /// Counts the refusals of one outcome in the current second.
  private struct Window: Sendable {
    let outcome: AuditRecord.Outcome
    var endsAt = Instant.zero
    var count = 0

    mutating func advance(now: Instant, _ outputs: inout NodeOutputs) {
      guard count > 0, now >= endsAt else { return }
      let suppressed = count - AuditLimits.refusalsPerSecond
      count = 0
      guard suppressed > 0 else { return }
      outputs.audits.append(
        AuditRecord(
          user: "", remote: "", action: "suppressed", outcome,
          reason: "\(suppressed) further refusals in one second were not recorded"))
    }

    mutating func admit(now: Instant, _ outputs: inout NodeOutputs) -> Bool {
      advance(now: now, &outputs)
      if count == 0 { endsAt = now + .seconds(1) }
      count += 1
      return count <= AuditLimits.refusalsPerSecond
    }
  }

  /// The actions that wait for their replies, oldest first.
  private var inFlight: [(caller: Caller, action: Action, since: Instant)] = []
  /// The actions of several requests that have been recorded, least recently seen first.
  private var recorded: [(action: Action, seenAt: Instant)] = []
  /// The windows are separate, so that strangers cannot hide the denials of users.
  private var denials = Window(outcome: .denied)
  private var failedAuthentications = Window(outcome: .unauthenticated)

  package init() {}

  package mutating func refused(_ record: AuditRecord, now: Instant, _ outputs: inout NodeOutputs) {
    let hasRoom =
      record.outcome == .denied
      ? denials.admit(now: now, &outputs) : failedAuthentications.admit(now: now, &outputs)
    if hasRoom { outputs.audits.append(record) }
  }

  /// Follows an action that was permitted. `reply` is set if the node has already replied.
  mutating func started(
    _ action: Action, by caller: Caller, reply: Reply?, now: Instant, _ outputs: inout NodeOutputs
  ) {
    // The client repeats such a request, usually on another node.
    if case .failed(let failure)? = reply, failure.code == .unavailable, failure.notStarted {
      return
    }
    guard action.summary.kind != .step || isFirstStep(action, now: now) else { return }
    if let reply { return outputs.audits.append(Self.record(action, reply)) }
    if inFlight.count >= AuditLimits.actionsInFlight { abandonOldest(&outputs) }
    inFlight.append((caller, action, now))
  }

  private mutating func isFirstStep(_ step: Action, now: Instant) -> Bool {
    let at = recorded.firstIndex {
      $0.action.summary == step.summary && $0.action.user == step.user
    }
    let seenAt = at.map { recorded.remove(at: $0).seenAt }
    if recorded.count >= AuditLimits.actionsInFlight { recorded.removeFirst() }
    recorded.append((step, now))
    return seenAt.map { now - $0 >= AuditLimits.stepInterval } ?? true
  }

  /// Records the actions whose replies are in `outputs`.
  mutating func finishTurn(_ outputs: inout NodeOutputs) {
    guard !inFlight.isEmpty else { return }
    for (caller, reply) in outputs.replies {
      guard let at = inFlight.firstIndex(where: { $0.caller == caller }) else { continue }
      outputs.audits.append(Self.record(inFlight.remove(at: at).action, reply))
    }
  }

  package mutating func tick(now: Instant, _ outputs: inout NodeOutputs) {
    denials.advance(now: now, &outputs)
    failedAuthentications.advance(now: now, &outputs)
    while let oldest = inFlight.first, now - oldest.since >= AuditLimits.replyTimeout {
      abandonOldest(&outputs)
    }
  }

  private mutating func abandonOldest(_ outputs: inout NodeOutputs) {
    outputs.audits.append(inFlight.removeFirst().action.record(.unknown, "no reply yet"))
  }

  private static func record(_ action: Action, _ reply: Reply) -> AuditRecord {
    if case .failed(let failure) = reply {
      return action.record(failure.notStarted ? .failed : .unknown, failure.message)
    }
    guard case .applied(let result, _) = reply else { return action.record(.succeeded, "") }
    switch result {
    case .done, .keyspace, .written, .transaction: return action.record(.succeeded, "")
    case .keyspaceExists: return action.record(.failed, "the keyspace already exists")
    case .noSuchKeyspace: return action.record(.failed, "no such keyspace")
    default:
      if case .refused(let reason) = result.conclusion { return action.record(.failed, reason) }
      return action.record(.failed, "\(result)")
    }
  }
}

enum AuditLimits {
  /// Maximum number of denials, and of failed authentications, that a node records per second. One
  /// more record gives the number of the others.
  static var refusalsPerSecond: Int { 20 }
  /// Maximum number of actions that wait for their replies, and the time for which each may wait.
  /// Beyond either, the oldest is recorded with the outcome `unknown`.
  static var actionsInFlight: Int { 256 }
  static var replyTimeout: TimeAmount { .seconds(30) }
  /// An action of several requests is recorded again after a pause of this length.
  static var stepInterval: TimeAmount { .seconds(60) }
}
