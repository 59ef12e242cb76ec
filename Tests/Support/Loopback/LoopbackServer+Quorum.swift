import KVBase
import KVCommand
import KVLeaderless
import KVWire

/// The server's keyspace `carts`, in ap mode with siblings.
struct LoopbackQuorum {
  static let keyspace = KeyspaceDescriptor(
    id: KeyspaceID(2), name: "carts", mode: .ap, apSettings: APSettings(conflict: .siblings))

  private var values: [Bytes: [VersionedValue]] = [:]
  private var clock = HybridTime(milliseconds: 1_700_000_000_000)
  private let replica = ReplicaID(node: NodeID(1))

  private func receipt(_ request: Request, _ version: Version?) -> APReceipt {
    APReceipt(
      level: request.consistency ?? .quorum, node: NodeID(1), partition: PartitionID(0),
      version: version ?? .zero, clock: clock, responders: [NodeID(1), NodeID(2)],
      repaired: [NodeID(2)])
  }

  /// A key whose context is too long to return to a client.
  static let crowded: Bytes = "crowded"

  private func found(_ key: Bytes) -> FoundValues {
    let live = values[key] ?? []
    guard key != Self.crowded else { return FoundValues(values: live, context: Bytes()) }
    let context = VersionContext(live: live.map(\.version), seen: SeenVersions(), stableTime: .zero)
    return FoundValues(values: live, context: context.encoded(for: KeyName(Self.keyspace.id, key)))
  }

  /// Returns `nil` if the request is for another keyspace.
  mutating func reply(to request: Request) -> Reply? {
    switch request.body {
    case .mutate(let command, _):
      guard case .mutate(Self.keyspace.id, let key, let mutation) = command.body else { return nil }
      clock = clock.next
      let version = Version(time: clock, replica: replica)
      let context = request.apOptions?.context.flatMap {
        try? VersionContext(decoding: $0, for: KeyName(Self.keyspace.id, key))
      }
      var live = (values[key] ?? []).filter { !(context?.live.contains($0.version) ?? false) }
      if case .put(let put) = mutation {
        let life = request.apOptions?.timeToLive
        let expiry = life.map { clock.adding(milliseconds: $0.milliseconds) } ?? .zero
        live.append(VersionedValue(version, put.value, expiry: expiry))
      }
      values[key] = live
      return .stored(receipt(request, version))
    case .read(.get(Self.keyspace.id, let key)):
      return .values(found(key), receipt(request, values[key]?.last?.version))
    case .read(.multiGet(Self.keyspace.id, let keys)):
      return .valuesOfKeys(keys.map { found($0) }, receipt(request, nil))
    case .read(.scan(let scan)) where scan.keyspace == Self.keyspace.id:
      let keys = values.keys.sorted().map { FoundKey(key: $0, found: found($0)) }
      return .keyPage(keys, more: false, receipt(request, nil))
    case .read, .map, .admin, .watch, .redis:
      return nil
    }
  }
}
