import Dispatch
import KVBase
import KVClient
import KVClientCore
import KVCommand
import KVNodeCore
import KVServer
import KVWire

/// What a new node does before it serves where `--join` names a node of a cluster that there is: it
/// is added to the members, and takes from the map what it begins with.
struct JoinCluster: Sendable {
  struct Problem: Error, CustomStringConvertible { let description: String }

  /// How long the cluster may take to make room for the node.
  private static let patience = Duration.seconds(30)

  /// `HOST:PORT` of any node of the cluster.
  let contact: String
  let member: MemberRecord
  /// `ID=HOST:PORT`, from `--peer-address`: they take precedence over the addresses in the map.
  let overrides: [String]

  /// Fills in what the node begins with. Blocks while the cluster is asked.
  func prepare(_ configuration: inout ServerConfiguration) throws(Problem) {
    let answer = Locked<Result<ClusterMap, Problem>?>(nil)
    let done = DispatchSemaphore(value: 0)
    let join = self
    Task.detached {
      let found = await join.map()
      answer.withLock { $0 = found }
      done.signal()
    }
    done.wait()
    guard let map = try answer.withLock({ $0 })?.get() else {
      throw Problem(description: "the cluster was not asked")
    }
    configuration.node.members = map.members.map {
      .init(node: $0.node, address: $0.address, zone: $0.zone)
    }
    configuration.node.address = member.address
    configuration.node.partitions = map.partitions
    configuration.node.recordedDigest = map.clusterID
    configuration.node.joining = replica(in: map).map {
      .init(clusterID: map.clusterID, replica: $0)
    }
  }

  /// The replica of the meta group that the map has the node make.
  private func replica(in map: ClusterMap) -> ReplicaID? {
    guard let meta = map.replicaSets.first, let record = map.member(member.node),
      let id = meta.move?.replica(on: member.node) ?? meta.replica(on: member.node),
      !record.hasLost(id)
    else { return nil }
    return id
  }

  /// The map, once the node has its place in it.
  private func map() async -> Result<ClusterMap, Problem> {
    let client: Client
    do { client = try Client(endpoints: overrides + [contact]) } catch {
      return .failure(Problem(description: error.message))
    }
    let found = await map(client)
    await client.close()
    return found
  }

  private func map(_ client: Client) async -> Result<ClusterMap, Problem> {
    let options = CallOptions()
    let outcome = await client.perform(.changeMembers(.addMember(member)), options)
    switch outcome {
    case .applied(.done, _): break
    case .applied(.memberRefused(.exists), _):
      // It may be the node itself, whose first start was interrupted: the others know its disk.
      break
    default: return .failure(Problem(description: KVError(outcome).message))
    }
    let end = ContinuousClock.now + Self.patience
    while ContinuousClock.now < end {
      if case .map(let view) = await client.perform(.map, options) {
        if view.map.member(member.node)?.isLeaving ?? false {
          return .failure(
            Problem(
              description:
                "node \(member.node.rawValue) is leaving the cluster: start it again when"
                + " 'kvctl members' no longer lists it"))
        }
        if replica(in: view.map) != nil { return .success(view.map) }
      }
      try? await Task.sleep(for: .milliseconds(100))
    }
    return .failure(
      Problem(description: "the cluster has made no room for node \(member.node.rawValue) in 30 s"))
  }
}
