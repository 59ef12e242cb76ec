import Dispatch
import KVBase
import KVClient
import KVClientCore
import KVCommand
internal import KVNodeContract
import KVNodeCore
import KVServer
import KVTLS
import KVWire

/// Implements `--join`. Before a new node starts serving, it is added to the members of an existing
/// cluster, and its initial configuration is taken from the cluster map.
struct JoinCluster: Sendable {
  struct Problem: Error, CustomStringConvertible { let description: String }
  typealias Perform = (ClientOperation) async -> Outcome

  /// The time between two reports of the wait for a replica of the meta group.
  private static let reportInterval: Duration = .seconds(30)

  static let revokedCertificate: String =
    "this node's certificate was revoked when a node with its id was removed from the cluster:"
    + " issue a new one with 'kvctl certs renew'"

  /// The `HOST:PORT` of one or more nodes of the cluster.
  let contacts: [String]
  let member: MemberRecord
  /// The `ID=HOST:PORT` entries of `--peer-address`, which override the addresses in the cluster
  /// map.
  let overrides: [String]
  /// The token from `--token-file`, which takes precedence over the node's certificate.
  let token: AccessToken?
  /// See `SecuritySettings.demandsCredentials`.
  var demandsCredentials = false
  var certificate: CertificateIdentity?
  /// How long a cluster that has never responded is tried. It probably has another address.
  var firstContactTime: Duration = .seconds(10)
  /// Receives the reasons for which the join has to keep trying.
  var report: @Sendable (String) -> Void = { _ in }

  /// The contacts as they appear in messages.
  var contact: String { contacts.joined(separator: ", ") }

  /// Joins the cluster and fills in the node's initial configuration. Blocks until the join has
  /// succeeded or failed. It keeps trying while the cluster is only slow.
  func prepare(_ configuration: inout ServerConfiguration) throws(Problem) {
    let answer = Locked<Result<ClusterMap, Problem>?>(nil)
    let done = DispatchSemaphore(value: 0)
    var join = self
    join.certificate = configuration.tls?.identity
    let security = Client.Security(tls: configuration.outboundTLS, token: token)
    Task.detached { [join] in
      let found = await join.map(as: security)
      answer.withLock { $0 = found }
      done.signal()
    }
    done.wait()
    guard let map = try answer.withLock({ $0 })?.get() else {
      throw Problem(description: "the join request produced no result")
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

  /// Returns the ID of the meta group replica that the cluster map assigns to this node, if any.
  private func replica(in map: ClusterMap) -> ReplicaID? {
    guard let meta = map.replicaSets.first, let record = map.member(member.node),
      let id = meta.move?.replica(on: member.node) ?? meta.replica(on: member.node),
      !record.hasLost(id)
    else { return nil }
    return id
  }

  /// Adds the node as a member and returns the cluster map once the map assigns the node a meta
  /// group replica.
  private func map(as security: Client.Security) async -> Result<ClusterMap, Problem> {
    let client: Client
    do { client = try Client(endpoints: overrides + contacts, security: security) } catch {
      return .failure(Problem(description: error.message))
    }
    let found = await map { await client.perform($0, CallOptions()) }
    await client.close()
    return found
  }

  private static func problem(_ error: KVError) -> Problem {
    let lacksAccess = error.kind == .permissionDenied
    let remedy =
      ". A joining node needs its certificate (--certs-dir) with --tls-mode prefer or require, or "
      + "an admin's token (--token-file)"
    return Problem(description: error.message + (lacksAccess ? remedy : ""))
  }

  /// Returns the map epoch of any node, if that node has applied the meta group's entry `index`.
  private static func epoch(after index: LogIndex, _ perform: Perform) async -> Epoch? {
    guard case .status(let report) = await perform(.admin(.status, to: .anyNode)),
      report.groups.contains(where: { $0.group == .meta && $0.applied >= index })
    else { return nil }
    // A node publishes an applied map only at the end of its event loop iteration.
    guard case .status(let later) = await perform(.status(report.node)) else { return nil }
    return max(report.epoch, later.epoch)
  }

  /// Returns why the node must not become a member: its peers would refuse it, or it would lock out
  /// the cluster's clients.
  private func lockout(_ perform: Perform) async -> Problem? {
    guard demandsCredentials || certificate != nil else { return nil }
    let outcome = await perform(.access(nil, .everyone))
    guard case .access(let report) = outcome else { return Self.problem(KVError(outcome)) }
    if let certificate, report.table.revocations.contains(certificate) {
      return Problem(description: Self.revokedCertificate)
    }
    guard demandsCredentials, !report.table.isEnabled else { return nil }
    return Problem(
      description:
        "the TLS mode require demands credentials, but authentication is off in that cluster, so "
        + "its clients would be locked out of this node. Create the users and run "
        + "'kvctl auth enable' first, or pass --insecure")
  }

  /// Repeats a call that an overload or an election has prevented. Every call of a join may be
  /// repeated.
  private func persist(_ operation: ClientOperation, _ perform: Perform, hasResponded: Bool) async
    -> Outcome
  {
    let end: ContinuousClock.Instant = .now + firstContactTime
    while true {
      let outcome: Outcome = await perform(operation)
      switch outcome {
      case .rejected(let failure), .unknown(let failure):
        guard failure.cause != .lostMajority,
          failure.reason == .overloaded || failure.code == .deadlineExceeded
            || failure.code == .unavailable && (hasResponded || .now < end)
        else { return outcome }
        report("still joining: \(failure.message)")
        try? await Task.sleep(for: .milliseconds(500))
      default: return outcome
      }
    }
  }

  func map(calling once: @escaping Perform) async -> Result<ClusterMap, Problem> {
    var hasResponded: Bool = false
    let perform: Perform = {
      defer { hasResponded = true }
      return await persist($0, once, hasResponded: hasResponded)
    }
    if let problem = await lockout(perform) { return .failure(problem) }
    let outcome = await perform(.changeMembers(.addMember(member)))
    let addedAt: LogIndex
    switch outcome {
    case .applied(.done, let receipt): addedAt = receipt.index
    case .applied(.memberRefused(.exists), let receipt):
      // The existing member may be this node, if its first start was interrupted. Continuing is
      // safe because the other nodes check its data directory.
      addedAt = receipt.index
    // The outcome is unknown if the contact still led the meta group when it got the request.
    case .rejected(let failure) where failure.cause == .lostMajority,
      .unknown(let failure) where failure.cause == .lostMajority:
      return .failure(Problem(description: "\(failure.message). \(DirectoryAdvice.lostMajority)"))
    default: return .failure(Self.problem(KVError(outcome)))
    }
    var nextReport: ContinuousClock.Instant = .now + Self.reportInterval
    // Any node may return the map. One from before the request can name the replica of an earlier
    // data directory with this node ID, and peers would take this directory for that one.
    var minimumEpoch: Epoch?
    while true {
      if minimumEpoch == nil { minimumEpoch = await Self.epoch(after: addedAt, perform) }
      let current: Outcome = await perform(.map)
      guard case .map(let view) = current else { return .failure(Self.problem(KVError(current))) }
      if let minimumEpoch, view.map.epoch >= minimumEpoch {
        guard let record = view.map.member(member.node) else {
          return .failure(Problem(description: "the node was removed while it was joining"))
        }
        if record.isLeaving {
          return .failure(
            Problem(
              description:
                "node \(member.node.rawValue) is still being removed from the cluster: wait until"
                + " 'kvctl members' no longer lists it, then start it again. If it stays listed,"
                + " see 'kvctl moves'"))
        }
        if replica(in: view.map) != nil { return .success(view.map) }
      }
      if ContinuousClock.now >= nextReport {
        nextReport = .now + Self.reportInterval
        report("still joining: the meta group has not added this node yet")
      }
      try? await Task.sleep(for: .milliseconds(100))
    }
  }
}
