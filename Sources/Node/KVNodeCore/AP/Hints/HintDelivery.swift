internal import KVBase
internal import KVQuorum
internal import KVState

/// Hands replicas that are back what they are owed: a batch of keys at a time, each as it is held
/// by then. A key is owed no longer once the replica has it as it still is here.
struct HintDelivery: Sendable {
  private enum Phase: Sendable {
    case idle
    /// The keys, or their records, are being looked up.
    case lookingUp
    case sent(transfer: UInt64, [KeyName], [KeyedRecord])
  }

  private struct Target: Sendable {
    let replica: ReplicaID
    var phase = Phase.idle
    var since = Instant.zero
    /// Of the keys on their way, those that were written meanwhile.
    var changed: Set<KeyName> = []
    /// The record of this key is too long to be sent; those after it need not wait for that.
    var after: KeyName?

    mutating func note(_ record: KeyedRecord) {
      switch phase {
      case .idle: return
      case .lookingUp: break
      case .sent(_, let names, let records):
        guard names.contains(record.name), !records.contains(record) else { return }
      }
      changed.insert(record.name.detached())
    }
  }

  private static let timeout = TimeAmount.seconds(2)
  static let keysAtOnce = 64

  private var targets: [Target] = []
  /// Of the last records that were sent.
  private var transfer: UInt64
  /// Any key is on its way.
  private(set) var isDelivering = false

  init(_ random: inout SeededRandom) { transfer = random.next() & (1 << 55 - 1) }

  /// The replicas whose next keys are to be looked up, and after which one.
  mutating func begin(
    _ backlogs: [HintBacklog], _ isUp: (ReplicaID) -> Bool, now: Instant
  ) -> [(ReplicaID, after: KeyName?)] {
    var begun: [(ReplicaID, after: KeyName?)] = []
    for backlog in backlogs where backlog.keys > 0 && isUp(backlog.replica) {
      let at = position(of: backlog.replica)
      switch targets[at].phase {
      case .idle: break
      // What is written meanwhile is not in what it finds: it has to end first.
      case .lookingUp: continue
      case .sent: guard now - targets[at].since > Self.timeout else { continue }
      }
      targets[at].phase = .lookingUp
      targets[at].since = now
      targets[at].changed = []
      isDelivering = true
      begun.append((backlog.replica, targets[at].after))
    }
    return begun
  }

  private mutating func position(of replica: ReplicaID) -> Int {
    if let at = targets.firstIndex(where: { $0.replica == replica }) { return at }
    targets.append(Target(replica: replica))
    return targets.count - 1
  }

  /// The number under which they are sent.
  mutating func send(
    _ names: [KeyName], _ records: [KeyedRecord], to replica: ReplicaID, now: Instant
  ) -> UInt64 {
    let at = position(of: replica)
    transfer += 1
    targets[at].phase = .sent(transfer: transfer, names, records)
    targets[at].since = now
    if let first = records.first, first.record.encodedSize > Limits.recordBytes {
      targets[at].after = first.name
      end(at)
    }
    return transfer
  }

  /// This is merged into the record of a key here. Replicas that owe each other the same key send
  /// it to each other at the same time: what is equal by then changes nothing, else each would go
  /// on for the others' sake.
  mutating func changed(_ record: KeyedRecord) {
    guard isDelivering else { return }
    for at in targets.indices { targets[at].note(record) }
  }

  /// The replica has what it was sent; the keys that it is owed no longer.
  mutating func delivered(_ transfer: UInt64, to replica: ReplicaID) -> [KeyName] {
    let at = position(of: replica)
    guard case .sent(transfer, let names, _) = targets[at].phase else { return [] }
    defer { end(at) }
    return names.filter { !targets[at].changed.contains($0) }
  }

  /// The look-up has found nothing.
  mutating func gaveUp(_ replica: ReplicaID) {
    let at = position(of: replica)
    guard targets[at].after != nil else { return end(at) }
    // It begins anew with what could not be sent, and not at once.
    targets[at].after = nil
    targets[at].phase = .sent(transfer: 0, [], [])
  }

  /// The replica is owed nothing any more. A look-up that is under way ends by itself.
  mutating func forget(_ replica: ReplicaID) {
    let at = position(of: replica)
    if case .sent = targets[at].phase { end(at) }
  }

  private mutating func end(_ at: Int) {
    targets[at].phase = .idle
    targets[at].changed = []
    isDelivering = targets.contains { if case .idle = $0.phase { false } else { true } }
  }
}
