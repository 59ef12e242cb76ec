internal import KVBase
internal import KVEtcdWire
package import KVFrontEnd
package import KVGRPC
package import KVHTTP
package import KVLoop
internal import KVWire

/// Serves one history keyspace as an etcd cluster, over gRPC and as JSON. All state in this module
/// that is not `Locked` is confined to one event loop. See Sources/FrontEnds/KVEtcd/README.md.
package final class EtcdService: GRPCService, HTTPService, @unchecked Sendable {
  package let usage: GRPCUsage
  let frontEnd: FrontEnd
  let keyspace: ServedKeyspace
  let health: PortHealth
  let ranges: RequestGate
  let streams: OpenStreams
  let renewals = LeaseRenewals()

  /// Returns one service for each loop of a port.
  package static func make(_ count: Int, frontEnd: FrontEnd, keyspace: String) -> [EtcdService] {
    let usage = GRPCUsage()
    let served = ServedKeyspace(name: keyspace, frontEnd: frontEnd)
    let ranges = RequestGate("range reads", limit: EtcdLimits.ranges)
    let health = PortHealth(frontEnd: frontEnd, keyspace: served)
    return (0..<count).map { _ in
      EtcdService(usage, frontEnd, served, health, ranges, loops: count)
    }
  }

  private init(
    _ usage: GRPCUsage, _ frontEnd: FrontEnd, _ keyspace: ServedKeyspace, _ health: PortHealth,
    _ ranges: RequestGate, loops: Int
  ) {
    streams = OpenStreams(loops: loops)
    self.usage = usage
    self.frontEnd = frontEnd
    self.keyspace = keyspace
    self.health = health
    self.ranges = ranges
  }

  package func kind(ofMethod path: String) -> GRPCMethodKind? {
    EtcdMethod(rawValue: path).map {
      $0.streamsRequests ? .bidirectional : $0.streamsResponses ? .serverStream : .unary
    }
  }

  package func accept(_ call: GRPCCall) throws(GRPCStatus) -> any GRPCHandler {
    do throws(EtcdError) {
      guard let method = EtcdMethod(rawValue: call.path) else {
        throw EtcdMethod.unimplemented(call.path)
      }
      let caller = Caller(
        token: call.token, certificate: call.peerIdentity, isConfidential: call.isConfidential,
        remote: call.remote, requiresLeader: call.requiresLeader, deadline: call.deadline)
      if !method.needsCredentials { call.messageLimit = EtcdLimits.anonymousBytes }
      let accepted = try EtcdCall(
        method, from: caller, to: self, transport: call, on: call.executor)
      try accepted.begin()
      return accepted
    } catch {
      throw GRPCStatus(error.code, error.message)
    }
  }

  package func serves(_ path: String) -> Bool { Gateway.serves(path) }

  package func admit(_ request: HTTPRequest, on loop: EventLoop) -> HTTPAdmission {
    Gateway.admit(request, to: self, on: loop)
  }

  package func refusal(status: UInt32, message: String) -> HTTPResponse {
    let error = EtcdError(status >= 500 ? .unavailable : .invalidArgument, message)
    return Gateway.response(error.json(inStream: false), status: status)
  }
}
