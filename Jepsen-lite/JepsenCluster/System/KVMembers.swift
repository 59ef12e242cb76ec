internal import JepsenSupport
internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVMoves
internal import KVPlacement
internal import KVWire

/// Tracks the members of a `kvnode` cluster. It owns an admin client that connects to the nodes
/// directly, bypassing the proxies.
final class KVMembers: MemberControl {
  private struct State: Sendable {
    var numbers: Set<Int>
    var joiners: Set<Int> = []
    var ports: [UInt16] = []
    var admin: Client?
    var credentials: KVCredentials?
    var map: ClusterMap?
  }

  private let state: Locked<State>
  /// The keyspace of the keys that `group(of:)` locates.
  private let keyspace: String

  init(founders: Int, keyspace: String = KVKeyspace.defaultKeyspace.name) {
    state = Locked(State(numbers: Set(1...founders)))
    self.keyspace = keyspace
  }

  /// The numbers of the current members, in ascending order.
  var numbers: [Int] { state.withLock { $0.numbers.sorted() } }

  /// Whether the node's current data directory was created by joining rather than by bootstrapping.
  func isJoiner(_ node: Int) -> Bool { state.withLock { $0.joiners.contains(node) } }

  /// `nil` for a cluster without TLS.
  var credentials: KVCredentials? {
    get { state.withLock { $0.credentials } }
    set { state.withLock { $0.credentials = newValue } }
  }

  // MARK: Queries

  func listen(on ports: [UInt16]) { state.withLock { $0.ports = ports } }

  func admin() throws -> Client {
    try state.withLock { state in
      let client =
        try state.admin ?? Client(ports: state.ports, state.credentials?.admin ?? .init())
      state.admin = client
      return client
    }
  }

  func close() async { await state.withLock { $0.admin.take() }?.close() }

  func report(of node: Int, within timeout: TimeAmount) async -> NodeReport? {
    let options = CallOptions(timeout: timeout)
    guard case .status(let report)? = try? await admin().perform(.status(id(node)), options)
    else { return nil }
    return report
  }

  /// Fetches the cluster map. Returns the newest map seen so far, because the responding node may
  /// lag.
  func map() async -> ClusterMap? {
    let found = try? await admin().map(CallOptions(timeout: HarnessLimits.report)).map
    return state.withLock { state in
      if let found, found.epoch > (state.map?.epoch ?? Epoch(0)) { state.map = found }
      return state.map
    }
  }

  /// Returns the group that stores a key, or `nil` until a cluster map has the keyspace.
  func group(of key: String) -> GroupID? {
    guard let map = state.withLock({ $0.map }),
      let keyspace = map.keyspaces.first(where: { $0.name == keyspace })
    else { return nil }
    return GroupID(partition: keyspace.partition(of: Bytes(key), partitions: map.partitions))
  }

  // MARK: MemberControl

  func admit(_ node: Int) {
    state.withLock { state in
      state.numbers.insert(node)
      state.joiners.insert(node)
    }
  }

  func dismiss(_ node: Int) { state.withLock { _ = $0.numbers.remove(node) } }

  func remove(_ node: Int) async throws { try await change(.removeMember(id(node))) }

  func declareLost(directoryID: UInt64, of node: Int) async throws {
    try await change(.replaceMember(id(node), directoryID: directoryID))
  }

  func setReplication(_ factor: Int) async throws {
    try await change(.setReplication(UInt8(factor)))
  }

  func view() async -> MemberView? {
    guard let map = await map() else { return nil }
    var members: [Int: MemberView.Member] = [:]
    for member in map.members {
      members[Int(member.node.rawValue)] = MemberView.Member(
        directoryID: member.directoryID,
        replicas: map.replicaSets.dropFirst().count { $0.nodes.contains(member.node) },
        zone: member.zone)
    }
    return MemberView(
      epoch: map.epoch.rawValue, members: members, moves: Int(map.lastMove),
      isStable: MovePlan.isSettled(map),
      replicasPerPartition: Set(map.replicaSets.dropFirst().map(\.voters.count)))
  }

  func replicas(on node: Int) async -> Int? {
    await report(of: node, within: HarnessLimits.report)?.groups.count { $0.group != .meta }
  }

  func holders(of key: String) -> [Int]? {
    guard let group = group(of: key) else { return nil }
    return state.withLock { $0.map?.replicaSet(of: group) }?.nodes.map { Int($0.rawValue) }
  }

  var exitsAfterRemoval: [ExpectedExit] {
    // A node that was down during its removal may exit with the second message when it restarts.
    [
      ExpectedExit(code: 0, message: "has left the cluster"),
      ExpectedExit(code: 1, message: "\(DirectoryAdvice.notAMember)"),
    ]
  }
  var exitsAfterFailedJoin: [ExpectedExit] {
    [ExpectedExit(code: 1, message: "can't join the cluster")]
  }

  func change(_ command: MetaCommand) async throws {
    let outcome = try await admin().perform(.changeMembers(command), CallOptions())
    guard case .applied(.done, _) = outcome else { throw KVError(outcome) }
  }

  private func id(_ node: Int) -> NodeID { NodeID(UInt32(node)) }
}
