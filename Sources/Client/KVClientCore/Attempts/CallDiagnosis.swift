internal import KVBase
internal import KVCommand
internal import KVText
internal import KVWire

/// Explains why no node has served a call, from the call's attempts and the state of the peers.
struct CallDiagnosis {
  private let call: Call
  private let peers: PeerTable
  private let candidates: [Int32]
  private let now: Instant
  /// Whether a node without a replica could hold the call if its keyspace were sloppy.
  private var lacksSloppy = false

  init(_ call: Call, _ cluster: KnownCluster, _ now: Instant) {
    var call = call
    if case .holders(let group) = call.route {
      // A holder's refusal is in `lastFailure`. Otherwise, only the replicas are worth describing.
      call.route = .group(group)
      call.round = RetryRound()
    }
    if let settings = cluster.routes.view?.map.keyspace(call.keyspace)?.apSettings,
      !settings.isSloppy, !settings.conflict.isMergeable, call.isWriteAtOne(default: settings.level)
    {
      lacksSloppy = cluster.routes.omitsMembers(call.route)
    }
    self.call = call
    self.now = now
    peers = cluster.peers
    candidates =
      call.state == .waitingForMap ? peers.usable : cluster.routes.candidates(of: call.route)
  }

  /// The outcome of a call whose deadline has passed. `mapRefusal` is the last error that a node
  /// returned instead of the cluster map.
  func timeout(mapRefusal: Failure?) -> Outcome {
    let time = call.options.timeoutIfBusy == nil ? call.options.timeout : call.deadline - call.began
    let what = "\(call.work.name)\(target) timed out after \(time)"
    if call.attempts.uncertain > 0 {
      let advice =
        call.work.isMutation
        ? "the write may have taken effect or may still do so; \(call.work.adviceIfUnknown)"
        : "retry"
      let quoted = call.lastFailure?.reason == .overloaded ? call.lastFailure : nil
      let earlier = quoted.map { " (an earlier attempt was refused: \($0.message))" }
      let message = "\(what) with no response\(earlier ?? sessionWait); \(advice)"
      return .unknown(Failure(.deadlineExceeded, .none, notStarted: false, message).quoting(quoted))
    }
    if let denial { return call.outcome(failingWith: denial) }
    let refusal = call.state == .waitingForMap ? mapRefusal : call.lastFailure
    if let refusal, refusal.reason == .rateLimited { return call.outcome(failingWith: refusal) }
    let code: StatusCode =
      call.lastFailure?.code == .resourceExhausted ? .resourceExhausted : .unavailable
    let message = "\(what)\(cause(refusal)); nothing was changed; \(advice(refusal))"
    let failure = Failure(code, call.lastFailure?.reason ?? .none, notStarted: true, message)
    return .rejected(failure.quoting(call.lastFailure ?? refusal).advising(remedy))
  }

  /// The error for a call that fails before its deadline, because no candidate node could serve it
  /// in the last retry round.
  var unserved: Failure {
    if let denial { return denial }
    // Prefer the node's own error if it is more specific. In an ap keyspace, the coordinator knows
    // which replicas it could not reach.
    if let failure = call.lastFailure,
      failure.reason == .tooOld || failure.reason == .clock || failure.cause == .diskFull
        || failure.reason == .noQuorum && call.mode == .ap
    {
      return failure
    }
    let silent = candidates.indices.filter { call.round.withoutQuorum >> UInt64($0) & 1 == 0 }
    let answered = candidates.count - silent.count
    let list = describe(silent.map { candidates[$0] })
    let message: String
    switch call.route {
    case .group(let group) where answered > 0:
      let others = list.isEmpty ? "" : "; \(list)"
      // If the outcome of a write is unknown, `Call.outcome` appends the advice instead.
      let isUnknown = call.work.isMutation && call.attempts.uncertain > 0
      let retry = call.staleReadRemedy == nil ? "; retry when more nodes are up" : "; retry"
      let advice = isUnknown ? "" : retry
      message =
        "\(FailureCause.lostMajority.phrase) for \(Self.name(ofGroup: group))"
        + " (\(answered) of \(candidates.count) replicas responded\(others))\(advice)"
      return Failure(.unavailable, .noQuorum, notStarted: true, message, cause: .lostMajority)
        .advising(call.staleReadRemedy)
    case .group(let group):
      message = "no replica of \(Self.name(ofGroup: group)) is reachable (\(list)); \(advice())"
    default: message = "\(list); \(advice())"
    }
    return Failure(.unavailable, .noQuorum, notStarted: true, message).advising(remedy)
  }

  /// The error for the calls that wait for the cluster map, if this call could not fetch it from
  /// any node.
  var mapUnavailable: Failure {
    let message = "no node is reachable (\(peers.describeUsable(now))); \(advice(on: peers.usable))"
    return denial ?? Failure(.unavailable, .none, notStarted: true, message)
  }

  static func name(ofGroup group: Int) -> String {
    group == 0 ? "the meta group" : "partition \(group - 1)"
  }

  /// The error for the call if the cause is a denial.
  private var denial: Failure? {
    if let failure = call.lastFailure, failure.isDenial { return failure }
    return ConnectionDenial.failure(among: candidates, peers, now)
  }

  /// A replica that lacks a session's write does not respond until it has caught up.
  private var sessionWait: String {
    guard call.options.consistency == .session, !call.work.isMutation else { return "" }
    return " (a session read waits until enough replicas have the session's writes: "
      + "\(describe(candidates)))"
  }

  private var target: String {
    switch call.route {
    case .group(let group), .holders(let group): " on \(Self.name(ofGroup: group))"
    case .peer(let peer): " to \(peers.name(of: peer))"
    case .anyone, .unresolved: ""
    }
  }

  private var remedy: Remedy? { call.lastFailure?.reason == .noQuorum ? call.staleReadRemedy : nil }

  /// Returns the advice for the failed call, based on the state of its candidate nodes.
  private func advice(_ refusal: Failure? = nil) -> String {
    // If a node responded, its error message already explains the problem.
    let isExplained = call.lastFailure != nil || refusal != nil || call.state == .waitingForSession
    guard !isExplained else { return "retry" }
    guard lacksSloppy else { return advice(on: candidates) }
    let command = Shell.command("kvctl keyspace set", [call.options.keyspace], flags: ["--sloppy"])
    return advice(on: candidates) + "; to let any node accept writes at level one, run"
      + " '\(command)' while all nodes are reachable"
  }

  private func advice(on candidates: [Int32]) -> String {
    peers.advice(on: candidates).map { "\($0), then retry" } ?? "retry"
  }

  /// Returns the reason why the call could not be served, in parentheses, or an empty string.
  private func cause(_ refusal: Failure?) -> String {
    if let failure = call.lastFailure {
      // The node that refused the call may have named a leader that this client cannot reach.
      guard let leader = failure.leader.flatMap(peers.index(of:)), !peers.isConnected(leader) else {
        return " (\(failure.message))"
      }
      return " (\(failure.message); \(peers.describe(leader, now)))"
    }
    return switch call.state {
    case .waitingForMap: " (\(refusal?.message ?? peers.describeUsable(now)))"
    case .waitingForComparison: " (not all endpoints have responded yet)"
    case .waitingForSession: " (this client has too many writes in flight)"
    default: candidates.isEmpty ? "" : " (\(describe(candidates)))"
    }
  }

  private func describe(_ candidates: [Int32]) -> String {
    candidates.map { peers.describe(Int($0), now) }.joined(separator: ", ")
  }
}

extension Failure {
  /// Adopts the cause and the remedy of a refusal that the message quotes. A lost majority does not
  /// count, because only one replica may have reported it.
  fileprivate func quoting(_ refusal: Failure?) -> Failure {
    var failure = self
    failure.cause = refusal?.cause == .lostMajority ? nil : refusal?.cause
    failure.remedy = refusal?.remedy
    return failure
  }
}
