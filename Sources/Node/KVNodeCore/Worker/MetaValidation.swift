internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVWire

/// Validates a client's change to the cluster map before it is proposed to the meta group.
enum MetaValidation {
  static func problem(with command: MetaCommand, _ map: ClusterMap) -> Failure? {
    switch command {
    case .createPinnedKeyspace(let name), .createHistoryKeyspace(let name, _):
      return KeyspaceDescriptor.problem(withName: name).map(Refusals.malformed)
    case .createKeyspace(_, _, let quorum) where map.version < quorum.requiredVersion:
      return RequestRouter.needs(quorum.requiredVersion)
    case .createKeyspace(let name, _, let quorum):
      return (KeyspaceDescriptor.problem(withName: name) ?? quorum.problem).map(Refusals.malformed)
    case .addMember(let new):
      // A migrated member has no address until it registers, which must not prevent joins.
      let known = map.members.filter { $0.directoryID != 0 || !$0.address.isEmpty }
      return (known + [new]).first { !MemberRecord.isConnectable($0.address) }.map(unreachable)
        ?? map.zoneProblem(ofJoining: new).map(Refusals.malformed)
    case .setZone where map.version < .sixth: return RequestRouter.needs(.sixth)
    case .setDefaultLevel(let name, _) where map.keyspace(named: name)?.mode == .cp:
      return Refusals.malformed(
        "keyspace '\(name)' has mode cp, and only an ap keyspace has a default level; give"
          + " each weaker read its own --consistency")
    case .setSloppy(let name, _) where map.keyspace(named: name)?.mode == .cp:
      return Refusals.malformed(
        "keyspace '\(name)' has mode cp, and only an ap keyspace can be sloppy")
    case .setSloppy(let name, let isSloppy):
      var settings: APSettings? = map.keyspace(named: name)?.apSettings
      settings?.isSloppy = isSloppy
      return settings?.problem.map(Refusals.malformed)
    case .setReplication(let factor) where !MapLimits.replicationFactors.contains(Int(factor)):
      return Refusals.malformed(
        "invalid replication factor \(factor): expected 1 to"
          + " \(MapLimits.replicationFactors.upperBound)")
    default: return command.isInternal ? RequestRouter.internalCommand : nil
    }
  }

  private static func unreachable(_ member: MemberRecord) -> Failure {
    let id = member.node.rawValue
    let address =
      member.address.isEmpty ? "only a wildcard address" : "the wildcard address \(member.address)"
    return Refusals.malformed(
      "node \(id) has \(address), which other nodes can't connect to: "
        + "start node \(id) with --peers \(id)=HOST:PORT, and keep the wildcard in --listen")
  }
}
